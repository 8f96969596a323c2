//! The whole program as clap has command lines, for completions and manual pages. The server's own
//! flags are read by `config`, from the same table that this is made of.

use clap::{Arg, ArgAction, Command, CommandFactory as _};

use super::utl::Utl;
use crate::config::{Kind, SECTIONS, Support};

/// `keelson`, its flags, and the commands below it.
#[must_use]
pub fn whole() -> Command {
    let mut command = Command::new("keelson")
        .about("A strongly consistent, etcd-compatible key-value store")
        .after_help(super::help::EXAMPLES)
        .version(super::KEELSON_VERSION)
        .subcommand(keelson_ctl::command("keelson ctl").name("ctl"))
        .subcommand(Utl::command().name("utl").bin_name("keelson utl"));
    for section in SECTIONS {
        for flag in section.flags {
            // Clap has these two itself; older names are known to whoever has them in use.
            let is_shown = !matches!(flag.support, Support::Alias(_) | Support::Missing(_));
            if !is_shown || ["help", "version"].contains(&flag.name) {
                continue;
            }
            let arg = Arg::new(flag.name).long(flag.name).help(super::help::meaning(flag));
            let arg = if matches!(flag.kind, Kind::Bool) {
                arg.action(ArgAction::SetTrue)
            } else {
                arg.action(ArgAction::Set)
            };
            command = command.arg(arg.help_heading(section.title));
        }
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tree_is_sound_and_has_all_parts() {
        whole().debug_assert();
        let command = whole();
        assert!(command.find_subcommand("ctl").unwrap().find_subcommand("get").is_some());
        assert!(command.find_subcommand("utl").is_some());
        assert!(command.get_arguments().any(|arg| arg.get_long() == Some("data-dir")));
    }
}
