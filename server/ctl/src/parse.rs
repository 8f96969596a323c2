//! From arguments and variables to a command, and from clap's refusals to etcdctl's words.

#![expect(clippy::wildcard_enum_match_arm, reason = "other kinds are shown as clap says them")]

use std::error::Error as _;
use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{ArgAction, ArgMatches, CommandFactory as _, FromArgMatches as _, Parser};

use crate::cmd::Command;
use crate::failure::{Failure, code};
use crate::go::number::flag_bool;
use crate::help::taught;
use crate::options::{ENV_PREFIX, Global};
use crate::order::arranged;

/// The whole command line.
#[derive(Parser)]
#[command(
    about = "Command-line client for Keelson and etcd, compatible with etcdctl",
    infer_subcommands = true,
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = "Examples:
  put greeting hello
  get greeting
  get '' --prefix --keys-only
  watch /jobs/ --prefix
  endpoint status --cluster -w table
  --endpoints https://10.0.0.1:2379 --cacert ca.pem --user ann:secret get greeting

Each command has its own --help, with examples. Commands may be shortened: `mem l` is `member list`.
Exit codes: 0 success, 1 failure, 2 connection or login failed, 3 invalid input, 4 not supported,
5 interrupted, 128 invalid arguments."
)]
struct Line {
    #[command(flatten)]
    global: Global,
    #[command(subcommand)]
    command: Command,
}

/// What the arguments ask for.
pub(crate) enum Parsed {
    Run(Box<(Global, Command)>),
    Print(String),
    Fail(Failure),
}

/// What to say instead of running a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// Help, which was asked for: on standard output.
    Print(String),
    /// What is wrong.
    Fail {
        /// For standard error.
        message: String,
        /// What to exit with.
        exit_code: u8,
    },
}

/// Reads the command line of another tool in the same way: flags anywhere, commands shortened, and
/// refusals with etcd's words and exit codes. The command has the name that it is typed by.
///
/// # Errors
/// There is nothing to run.
pub fn read_line(command: clap::Command, args: &[OsString]) -> Result<ArgMatches, Reply> {
    let command = tuned(command.infer_subcommands(true));
    let name = command.get_bin_name().unwrap_or_default().to_owned();
    let own = std::iter::once(OsString::from(&name));
    let args = own.chain(arranged(&command, args));
    command.clone().try_get_matches_from(args).map_err(|error| match help_of(command, &error) {
        Some(help) => Reply::Print(help),
        None => {
            let failure = mistake(&name, &error);
            let message = failure.report().trim_end().to_owned();
            Reply::Fail { message, exit_code: failure.code }
        }
    })
}

/// The command line under the name it is typed by.
pub(crate) fn command(name: &'static str) -> clap::Command {
    let short = name.rsplit(' ').next().unwrap_or(name);
    taught(tuned(Line::command().name(short).bin_name(name)), name)
}

/// Flags as pflag reads them: the last one counts, a truth value may be said, a value may begin
/// with a dash.
pub(crate) fn tuned(command: clap::Command) -> clap::Command {
    let command = command.args_override_self(true).mut_args(|arg| {
        if arg.is_positional() {
            return arg;
        }
        if matches!(arg.get_action(), ArgAction::SetTrue) {
            return arg
                .action(ArgAction::Set)
                .num_args(0..=1)
                .require_equals(true)
                .default_value("false")
                .default_missing_value("true")
                .value_name("BOOL")
                .hide_default_value(true)
                .hide_possible_values(true)
                .value_parser(flag_bool);
        }
        let takes_value = matches!(arg.get_action(), ArgAction::Set | ArgAction::Append);
        let is_boolean = arg.is_require_equals_set();
        if takes_value && !is_boolean { arg.allow_hyphen_values(true) } else { arg }
    });
    let inner: Vec<_> = command.get_subcommands().map(|sub| sub.get_name().to_owned()).collect();
    inner.iter().fold(command, |command, name| command.mut_subcommand(name, tuned))
}

/// Reads arguments and variables.
pub(crate) fn parse(
    name: &'static str,
    args: &[OsString],
    vars: impl IntoIterator<Item = (OsString, OsString)>,
) -> Parsed {
    let args = arranged(&command(name), args);
    let first = match read(name, &[], &args) {
        Ok(matches) => matches,
        Err(error) => return refused(name, &error, &[]),
    };
    let from_vars = flags_of_vars(name, &first, vars);
    let matches = match read(name, &from_vars, &args) {
        Ok(matches) => matches,
        Err(error) => return refused(name, &error, &from_vars),
    };
    match Line::from_arg_matches(&matches) {
        Ok(line) => Parsed::Run(Box::new((line.global, line.command))),
        Err(error) => refused(name, &error, &from_vars),
    }
}

fn read(
    name: &'static str,
    first: &[OsString],
    args: &[OsString],
) -> Result<ArgMatches, clap::Error> {
    let own = std::iter::once(OsString::from(name));
    command(name).try_get_matches_from(own.chain(first.iter().cloned()).chain(args.iter().cloned()))
}

/// The variables of flags that are not given, as flags.
fn flags_of_vars(
    name: &'static str,
    matches: &ArgMatches,
    vars: impl IntoIterator<Item = (OsString, OsString)>,
) -> Vec<OsString> {
    let mut innermost = matches;
    while let Some((_, inner)) = innermost.subcommand() {
        innermost = inner;
    }
    let global = command(name);
    let mut flags = Vec::new();
    for (variable, value) in vars {
        let Some(long) = variable.to_str().and_then(|v| v.strip_prefix(ENV_PREFIX)) else {
            continue;
        };
        let long = long.to_ascii_lowercase().replace('_', "-");
        let known = global.get_arguments().find(|arg| arg.get_long() == Some(&long));
        let Some(arg) = known.filter(|_| !value.is_empty()) else { continue };
        if innermost.value_source(arg.get_id().as_str()) != Some(ValueSource::CommandLine) {
            let mut flag = OsString::from(format!("--{long}="));
            flag.push(value);
            flags.push(flag);
        }
    }
    flags
}

fn refused(name: &'static str, error: &clap::Error, from_vars: &[OsString]) -> Parsed {
    if let Some(help) = help_of(command(name), error) {
        return Parsed::Print(help);
    }
    let mut failure = mistake(name, error);
    let flag = context(error, ContextKind::InvalidArg).and_then(|arg| long_of(&arg));
    if let Some(flag) = flag {
        let start = format!("--{flag}=");
        let is_ours = |given: &&OsString| given.to_str().is_some_and(|g| g.starts_with(&start));
        if from_vars.iter().any(|given| is_ours(&given)) {
            let variable = flag.to_ascii_uppercase().replace('-', "_");
            failure.hint = Some(format!("the value comes from {ENV_PREFIX}{variable}"));
        }
    }
    Parsed::Fail(failure)
}

/// Help, where that is what was asked for, or all that there is to say.
fn help_of(mut command: clap::Command, error: &clap::Error) -> Option<String> {
    match error.kind() {
        ErrorKind::DisplayHelp
        | ErrorKind::DisplayVersion
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => Some(error.to_string()),
        ErrorKind::MissingSubcommand => Some(command.render_help().to_string()),
        _ => None,
    }
}

fn context(error: &clap::Error, kind: ContextKind) -> Option<String> {
    match error.get(kind)? {
        ContextValue::String(text) => Some(text.clone()),
        ContextValue::Strings(texts) => texts.first().cloned(),
        _ => None,
    }
}

/// `limit` of `--limit <LIMIT>`.
fn long_of(arg: &str) -> Option<String> {
    let long = arg.split("--").nth(1)?;
    let end = long.find(|c: char| !c.is_alphanumeric() && c != '-').unwrap_or(long.len());
    Some(long[..end].to_owned())
}

/// The refusal in the words that scripts know.
pub(crate) fn mistake(name: &str, error: &clap::Error) -> Failure {
    let arg = context(error, ContextKind::InvalidArg);
    let value = context(error, ContextKind::InvalidValue).unwrap_or_default();
    // Of all values, only the form of output is one of a few words.
    let is_form = error.kind() == ErrorKind::InvalidValue
        && !value.is_empty()
        && arg.as_deref().and_then(long_of).as_deref() == Some("write-out");
    let text = match (error.kind(), &arg) {
        (ErrorKind::UnknownArgument, Some(arg)) if arg.starts_with("--") => {
            format!("unknown flag: {}", arg.split('=').next().unwrap_or(arg))
        }
        (ErrorKind::UnknownArgument, Some(arg)) if arg.starts_with('-') => {
            let letter = arg.chars().nth(1).unwrap_or('-');
            format!("unknown shorthand flag: '{letter}' in {arg}")
        }
        (ErrorKind::InvalidValue | ErrorKind::NoEquals, Some(arg)) if value.is_empty() => {
            format!("flag needs an argument: --{}", long_of(arg).unwrap_or_default())
        }
        (ErrorKind::ValueValidation, Some(arg)) => {
            let why = error.source().map(ToString::to_string).unwrap_or_default();
            let flag = long_of(arg).unwrap_or_default();
            format!("invalid argument {value:?} for \"--{flag}\" flag: {why}")
        }
        (ErrorKind::InvalidSubcommand, _) => {
            let word = context(error, ContextKind::InvalidSubcommand).unwrap_or_default();
            format!("unknown command {word:?} for {name:?}")
        }
        _ if is_form && value == "protobuf" => "protobuf not supported as output format".to_owned(),
        _ if is_form => "unsupported output format".to_owned(),
        (ErrorKind::MissingRequiredArgument, Some(arg)) => format!("{arg} is missing"),
        _ => first_line(error),
    };
    let near = [ContextKind::SuggestedArg, ContextKind::SuggestedSubcommand];
    let near = near.into_iter().find_map(|kind| context(error, kind));
    let hint = match near {
        Some(near) => format!("did you mean {near}? See `{name} --help`"),
        None => format!("`{name} --help` shows commands and flags"),
    };
    let code = match (error.kind(), &arg) {
        _ if is_form => code::UNSUPPORTED,
        (ErrorKind::MissingRequiredArgument, _) => code::BAD_ARGS,
        (ErrorKind::UnknownArgument, Some(arg)) if !arg.starts_with('-') => code::BAD_ARGS,
        _ => code::ERROR,
    };
    Failure::new(code, text).hint(hint)
}

fn first_line(error: &clap::Error) -> String {
    let text = error.to_string();
    let line = text.lines().next().unwrap_or_default();
    line.strip_prefix("error: ").unwrap_or(line).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn try_parse(args: &[&str], vars: &[(&str, &str)]) -> Result<(Global, Command), Failure> {
        let args: Vec<_> = args.iter().map(OsString::from).collect();
        let vars = vars.iter().map(|(name, value)| (name.into(), value.into()));
        match parse("etcdctl", &args, vars) {
            Parsed::Run(parsed) => Ok(*parsed),
            Parsed::Fail(failure) => Err(failure),
            Parsed::Print(text) => panic!("prints {text}"),
        }
    }

    fn endpoints(args: &[&str], vars: &[(&str, &str)]) -> Vec<String> {
        try_parse(args, vars).ok().unwrap().0.endpoints()
    }

    #[test]
    fn the_command_line_is_sound() {
        command("etcdctl").debug_assert();
    }

    #[test]
    fn a_flag_beats_its_variable_wherever_it_stands() {
        let vars = [("ETCDCTL_ENDPOINTS", "a:1,b:2"), ("ETCDCTL_CACERT", ""), ("OTHER", "x")];
        assert_eq!(endpoints(&["get", "k"], &vars), ["a:1", "b:2"]);
        assert_eq!(endpoints(&["get", "k", "--endpoints=c:3"], &vars), ["c:3"]);
        assert_eq!(endpoints(&["--endpoints", "c:3,d:4", "get", "k"], &vars), ["c:3", "d:4"]);
        assert_eq!(endpoints(&["get", "k"], &[]), ["127.0.0.1:2379"]);
        assert_eq!(endpoints(&["get", "k", "--endpoints=a:1, b:2 ,"], &[]), ["a:1", "b:2"]);
        let (global, _) = try_parse(&["get", "k"], &[("ETCDCTL_HEX", "true")]).ok().unwrap();
        assert!(global.hex && global.insecure_transport);
    }

    #[test]
    fn a_variable_that_does_not_read_is_named() {
        let vars = [("ETCDCTL_DIAL_TIMEOUT", "x")];
        let failure = try_parse(&["get", "k"], &vars).err().unwrap();
        assert_eq!(
            failure.report(),
            "Error: invalid argument \"x\" for \"--dial-timeout\" flag: time: invalid duration \
             \"x\"\nHint: the value comes from ETCDCTL_DIAL_TIMEOUT\n"
        );
    }

    #[test]
    fn refusals_have_etcdctls_words() {
        for (args, text) in [
            (&["get", "--nonsense"][..], "unknown flag: --nonsense"),
            (&["get", "a", "-x"], "unknown shorthand flag: 'x' in -x"),
            (&["nonsense"], "unknown command \"nonsense\" for \"etcdctl\""),
            (&["get", "a", "--limit"], "flag needs an argument: --limit"),
            (
                &["get", "a", "--limit=x"],
                "invalid argument \"x\" for \"--limit\" flag: strconv.ParseInt: parsing \"x\": \
                 invalid syntax",
            ),
            (
                &["get", "a", "--prefix=maybe"],
                "invalid argument \"maybe\" for \"--prefix\" flag: strconv.ParseBool: parsing \
                 \"maybe\": invalid syntax",
            ),
        ] {
            let failure = try_parse(args, &[]).err().unwrap();
            assert_eq!((failure.text.as_str(), failure.code), (text, 1), "{args:?}");
        }
    }

    #[test]
    fn without_a_command_there_is_help() {
        for args in [&[][..], &["-w", "json"]] {
            let args: Vec<_> = args.iter().map(OsString::from).collect();
            let Parsed::Print(text) = parse("etcdctl", &args, []) else { panic!("{args:?}") };
            assert!(text.contains("compaction"), "{text}");
        }
    }

    #[test]
    fn commands_may_be_shortened_and_flags_repeated() {
        assert!(matches!(try_parse(&["mem", "l"], &[]).ok().unwrap().1, Command::Member(_)));
        assert!(
            try_parse(&["get", "a", "--limit", "-1", "--limit=2", "--prefix=false"], &[]).is_ok()
        );
        assert_eq!(try_parse(&["e"], &[]).err().unwrap().code, 1, "elect or endpoint");
    }
}
