//! The way to one member's peer port, which can be cut: what is sent to it then neither arrives nor
//! is refused. What it sends itself goes on, so that it is deaf and not dead.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

/// Carries connections to a port; ends with this value.
#[derive(Debug)]
pub(super) struct Link {
    /// Where others reach it.
    pub(super) port: u16,
    cut: watch::Sender<bool>,
    delay: watch::Sender<Duration>,
    task: JoinHandle<()>,
}

impl Link {
    pub(super) async fn to(target: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let (cut, is_cut) = watch::channel(false);
        let (delay, delayed) = watch::channel(Duration::ZERO);
        let target = SocketAddr::from(([127, 0, 0, 1], target));
        let task = tokio::spawn(async move {
            let mut carried = JoinSet::new();
            while let Ok((from, _)) = listener.accept().await {
                carried.spawn(carry(from, target, is_cut.clone(), delayed.clone()));
            }
        });
        Self { port, cut, delay, task }
    }

    /// Delays the bytes in both directions.
    pub(super) fn delay(&self, delay: Duration) {
        self.delay.send_replace(delay);
    }

    pub(super) fn cut(&self) {
        self.cut.send_replace(true);
    }

    /// What was held up arrives, as after the loss of packets.
    pub(super) fn heal(&self) {
        self.cut.send_replace(false);
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn carry(
    from: TcpStream,
    target: SocketAddr,
    mut cut: watch::Receiver<bool>,
    delay: watch::Receiver<Duration>,
) {
    if cut.wait_for(|cut| !cut).await.is_err() {
        return;
    }
    // The member may be down; its callers learn it from the end of the connection.
    let Ok(to) = TcpStream::connect(target).await else { return };
    from.set_nodelay(true).unwrap();
    to.set_nodelay(true).unwrap();
    let ((from, back_to), (back_from, to)) = (from.into_split(), to.into_split());
    tokio::select! {
        () = pump(from, to, cut.clone(), &delay) => {}
        () = pump(back_from, back_to, cut, &delay) => {}
    }
}

async fn pump(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    mut cut: watch::Receiver<bool>,
    delay: &watch::Receiver<Duration>,
) {
    let mut bytes = vec![0; 64 << 10];
    while let Ok(len) = from.read(&mut bytes).await {
        let delay = *delay.borrow();
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        let whole = cut.wait_for(|cut| !cut).await.is_ok();
        if len == 0 || !whole || to.write_all(&bytes[..len]).await.is_err() {
            return;
        }
    }
}
