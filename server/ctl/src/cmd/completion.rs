//! `completion` and `options`.

use clap::{Args, ValueEnum};
use clap_complete::Shell;

use super::Context;
use crate::failure::{Failure, code};
use crate::show::{print, say};

/// Print a shell completion script
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  source <(keelson ctl completion bash)       in ~/.bashrc
  source <(keelson ctl completion zsh)        in ~/.zshrc, after compinit
  completion fish | source        in ~/.config/fish/config.fish
  completion powershell | Out-String | Invoke-Expression")]
pub(crate) struct Completion {
    /// bash, zsh, fish, powershell or elvish
    shell: String,
}

impl Completion {
    pub(super) fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let shell = Shell::from_str(&self.shell, true).map_err(|_| {
            Failure::bad_args(format!("no completion for shell {:?}", self.shell))
                .hint("supported shells are bash, zsh, fish, powershell and elvish")
        })?;
        let mut whole = (ctx.program.whole)();
        let name = whole.get_name().to_owned();
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut whole, name, &mut script);
        print(&script)
    }
}

/// The flags of all commands.
pub(super) fn options(ctx: &Context) -> Result<(), Failure> {
    let mut command = crate::command(ctx.program.name);
    let help = command.render_long_help().to_string();
    let from = help
        .find("Global options")
        .ok_or_else(|| Failure::new(code::ERROR, "the help has no global options"))?;
    let options = help[from..].split("\nExamples:").next().unwrap_or_default();
    say(options.trim_end())
}
