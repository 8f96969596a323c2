//! Free loopback ports.

use std::net::TcpListener;
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::sync::Mutex;

/// Ports are taken from below the range that systems use for outgoing connections, so that nothing
/// grabs the port of a server that is being restarted.
const PORTS: Range<u16> = 12_000..32_000;

/// Test processes run concurrently. Each claims this many ports at a time.
const BLOCK: u16 = 100;

/// Ports that no other process takes, until this one ends.
struct Claim {
    left: Range<u16>,
    /// A name that only one process at a time can have. It is no file, and goes with its process.
    _name: UnixListener,
}

static CLAIMS: Mutex<Vec<Claim>> = Mutex::new(Vec::new());

fn claim() -> Claim {
    // Starting at a block chosen by pid avoids reusing the ports of the test that just ended.
    let blocks = PORTS.step_by(usize::from(BLOCK));
    let count = blocks.len();
    for first in blocks.cycle().skip(std::process::id() as usize % count).take(count) {
        let name = SocketAddr::from_abstract_name(format!("keelson-test-ports-{first}")).unwrap();
        if let Ok(name) = UnixListener::bind_addr(&name) {
            return Claim { left: first..first + BLOCK, _name: name };
        }
    }
    panic!("all ports in {PORTS:?} are claimed");
}

/// A port that nobody listens on.
pub fn free_port() -> u16 {
    let mut claims = CLAIMS.lock().unwrap();
    loop {
        let next = claims.last_mut().and_then(|claim| claim.left.next());
        match next {
            Some(port) if TcpListener::bind(("127.0.0.1", port)).is_ok() => return port,
            Some(_) => {}
            None => claims.push(claim()),
        }
    }
}
