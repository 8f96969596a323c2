//! The log's own threads: one writes, one prepares segments.

use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use parking_lot::Mutex;

use crate::error::Error;
use crate::shared::{Closing, Shared};
use crate::writer::Writer;

/// The threads, if there are any.
#[derive(Debug, Default)]
pub(crate) struct Runner {
    writer: Option<JoinHandle<()>>,
    preparer: Option<JoinHandle<()>>,
}

impl Runner {
    pub(crate) fn start(
        shared: &Arc<Shared>,
        writer: &Arc<Mutex<Option<Writer>>>,
    ) -> Result<Self, Error> {
        let failed = |e| Error::io("failed to start threads for", Path::new("wal"), e);
        let (on_writer, writer) = (Arc::clone(shared), Arc::clone(writer));
        let writer = thread::Builder::new()
            .name("wal-writer".to_owned())
            .spawn(move || {
                let guard = PoisonOnPanic(on_writer);
                write_until_closed(&guard.0, &writer);
            })
            .map_err(failed)?;
        let mut runner = Self { writer: Some(writer), preparer: None };
        let on_preparer = Arc::clone(shared);
        let preparer = thread::Builder::new()
            .name("wal-preparer".to_owned())
            .spawn(move || {
                let guard = PoisonOnPanic(on_preparer);
                let shared = &guard.0;
                if let Err(error) = shared.pipeline.run(shared.options.space_retry_pause) {
                    shared.poison(error.full_text());
                }
            })
            .map_err(failed);
        match preparer {
            Ok(preparer) => runner.preparer = Some(preparer),
            Err(error) => {
                shared.state.lock().closing = Closing::Asked { clean: false };
                shared.work.notify_all();
                runner.join(shared);
                return Err(error);
            }
        }
        Ok(runner)
    }

    /// Whether it is the writer who asks.
    pub(crate) fn is_writer_here(&self) -> bool {
        self.writer.as_ref().is_some_and(|w| w.thread().id() == thread::current().id())
    }

    /// The writer first: it may still need a spare.
    pub(crate) fn join(&mut self, shared: &Shared) {
        for (thread, is_last) in [(self.writer.take(), false), (self.preparer.take(), true)] {
            if is_last {
                shared.pipeline.stop();
            }
            if let Some(thread) = thread
                && thread.join().is_err()
            {
                shared.poison("a WAL thread panicked".to_owned());
            }
        }
    }
}

/// The writer thread: writes whatever is queued, until the log is closed.
fn write_until_closed(shared: &Shared, writer: &Mutex<Option<Writer>>) {
    loop {
        shared.wait_for_work();
        let mut writer = writer.lock();
        let Some(writer) = writer.as_mut() else { return };
        if !writer.work() {
            return;
        }
    }
}

/// A panic of whoever writes must not leave callers waiting for it.
pub(crate) struct PoisonOnPanic(pub(crate) Arc<Shared>);

impl Drop for PoisonOnPanic {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.poison("a WAL thread panicked".to_owned());
        }
    }
}
