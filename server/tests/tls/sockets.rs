//! Every kind of client listener at once: plain and secured, on addresses, on one address for both,
//! and on socket files; and members that reach each other over socket files.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

use super::common::{CtlOutput, Kind, START_BOUND, STEADY, Server, etcdctl_in, http_request};
use super::pki::{Authority, Files, Wanted};

/// Runs etcdctl in a folder, which socket files are relative to.
fn ctl(folder: &Path, endpoint: &str, flags: &[String], line: &str) -> CtlOutput {
    let args: Vec<_> = flags.iter().cloned().chain(line.split(' ').map(str::to_owned)).collect();
    etcdctl_in(folder, endpoint, &args)
}

/// The first line that plain HTTP answers on a socket file.
fn health(file: &Path) -> String {
    let mut socket = UnixStream::connect(file).unwrap();
    socket.write_all(b"GET /health HTTP/1.1\r\nHost: s\r\nConnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    answer.lines().next().unwrap_or_default().to_owned()
}

#[test]
fn all_kinds_of_listeners_serve_side_by_side() {
    let ca = Authority::new("ca");
    let files = Files::new(&ca.pem(), &ca.issue(&Wanted::default()));
    let mut server = Server::prepare(Kind::subject(), &[]);
    // Without a folder they lie where the server was started.
    let file = |name: &str| server.folder().join(name);
    let (plain_file, secured_file) = (file("localhost:1"), file("localhost:2"));
    let absolute_file = file("absolute.sock");
    server.flags.extend(files.flags(""));
    server.flags.push(format!(
        "--listen-client-urls=http://{0},https://{0},unix://localhost:1,unixs://localhost:2,unix://{1}",
        server.endpoint(),
        absolute_file.display(),
    ));
    server.launch();
    let flags = files.ctl_flags();
    let address = server.endpoint();
    for (turn, (url, flags)) in [
        (format!("http://{address}"), &[][..]),
        (format!("https://{address}"), &flags),
        ("unix://localhost:1".to_owned(), &[]),
        ("unixs://localhost:2".to_owned(), &flags),
    ]
    .into_iter()
    .enumerate()
    {
        let put = ctl(server.folder(), &url, flags, &format!("put key {turn}"));
        assert_eq!(put.code, Some(0), "{url}: {put:?}");
        let got = ctl(server.folder(), &format!("http://{address}"), &[], "get key");
        assert_eq!(got.stdout, format!("key\n{turn}\n").as_bytes(), "{url}");
    }
    assert_eq!(http_request(&address, "GET", "/health").status, 200);
    assert_eq!(health(&absolute_file), "HTTP/1.1 200 OK");
    for url in [format!("https://{address}"), "unixs://localhost:2".to_owned()] {
        let refused = ctl(server.folder(), &url, &flags[..1], "--command-timeout=3s get key");
        assert_ne!(refused.code, Some(0), "{url} without a certificate: {refused:?}");
    }
    server.terminate(START_BOUND).expect("it ends");
    for file in [plain_file, secured_file, absolute_file] {
        assert!(!file.exists(), "{} goes with the server", file.display());
    }
}

#[tokio::test]
async fn members_reach_each_other_over_socket_files() {
    let ca = Authority::new("ca");
    let files = Files::new(&ca.pem(), &ca.issue(&Wanted::default()));
    let folder = tempfile::tempdir().unwrap();
    for (scheme, flags) in [("unix", vec![]), ("unixs", files.flags("peer-"))] {
        let mut servers = [(); 3].map(|()| Server::prepare(Kind::Keelson, &[STEADY]));
        let url = |server: &Server| format!("{scheme}://localhost:{}", server.peer_port);
        let name = |server: &Server| format!("m{}", server.peer_port);
        let all: Vec<_> = servers.iter().map(|s| format!("{}={}", name(s), url(s))).collect();
        for server in &mut servers {
            (server.name, server.cluster) = (name(server), Some(all.join(",")));
            for flag in ["listen-peer-urls", "initial-advertise-peer-urls"] {
                server.flags.push(format!("--{flag}={}", url(server)));
            }
            server.flags.extend(flags.iter().cloned());
            server.work_in(folder.path());
            server.spawn();
        }
        for server in &mut servers {
            server.wait_ready();
        }
        let put = ctl(folder.path(), &servers[0].client_url(), &[], "put key value");
        assert_eq!(put.code, Some(0), "{put:?}");
        for server in &servers {
            assert_eq!(
                ctl(folder.path(), &server.client_url(), &[], "get key").stdout,
                b"key\nvalue\n"
            );
        }
    }
}
