//! Tells whoever waits how far long work has come: a bar on a terminal, else a line now and then.

use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

/// Pause between two looks at the bar.
const BAR_PAUSE: Duration = Duration::from_millis(100);

/// Pause between two lines.
const LINE_PAUSE: Duration = Duration::from_secs(5);

/// Cells of the bar.
const CELLS: u64 = 40;

/// See the module.
#[derive(Debug)]
pub(super) struct Reporter {
    is_terminal: bool,
    told: Instant,
    bar_shown: bool,
}

impl Reporter {
    /// Reports to standard error.
    #[must_use]
    pub(super) fn new() -> Self {
        Self { is_terminal: io::stderr().is_terminal(), told: now(), bar_shown: false }
    }

    /// What is being done, how much of it is done, and of how much; 0 where that is not known.
    pub(super) fn tell(&mut self, step: &str, done: u64, total: u64) {
        let pause = if self.is_terminal { BAR_PAUSE } else { LINE_PAUSE };
        if self.told.elapsed() < pause {
            return;
        }
        self.told = now();
        let text = if self.is_terminal { bar(step, done, total) } else { line(step, done, total) };
        self.bar_shown = self.is_terminal;
        show(&text);
    }

    /// Takes the bar away.
    pub(super) fn end(&mut self) {
        if std::mem::take(&mut self.bar_shown) {
            show("\r\u{1b}[K");
        }
    }
}

impl Default for Reporter {
    fn default() -> Self {
        Self::new()
    }
}

/// A report that cannot be shown is not worth ending the work for.
fn show(text: &str) {
    let mut out = io::stderr().lock();
    drop(out.write_all(text.as_bytes()).and_then(|()| out.flush()));
}

#[expect(clippy::disallowed_methods, reason = "a program that tells its user how long it takes")]
fn now() -> Instant {
    Instant::now()
}

fn percent(done: u64, total: u64) -> u64 {
    done.min(total).saturating_mul(100) / total.max(1)
}

fn bar(step: &str, done: u64, total: u64) -> String {
    if total == 0 {
        return format!("\r{step} ({done})\u{1b}[K");
    }
    let percent = percent(done, total);
    let full = percent * CELLS / 100;
    let cells: String = (0..CELLS).map(|cell| if cell < full { '#' } else { '.' }).collect();
    format!("\r[{cells}] {percent:3}% {step}\u{1b}[K")
}

fn line(step: &str, done: u64, total: u64) -> String {
    if total == 0 {
        return format!("{step} ({done})\n");
    }
    format!("{step}: {}% ({done} of {total})\n", percent(done, total))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_and_lines_say_how_far() {
        assert_eq!(line("restoring", 50, 200), "restoring: 25% (50 of 200)\n");
        assert_eq!(line("verifying the checksum", 3, 0), "verifying the checksum (3)\n");
        let text = bar("checking pages", 1, 2);
        assert_eq!(text.matches('#').count(), 20);
        assert_eq!(text.matches('.').count(), 20);
        assert!(text.contains(" 50% checking pages"), "{text}");
    }
}
