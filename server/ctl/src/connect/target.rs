//! An endpoint as it is given: `host:port`, a URL, a Unix socket.

/// What secures a connection, as far as the endpoint says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scheme {
    /// Whatever the certificates say.
    Open,
    /// Never.
    Plain,
    /// Always.
    Secured,
}

/// Where to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// A host's name or address, without brackets, and its port.
    Tcp(String, u16),
    /// The path of a socket.
    Unix(String),
}

/// One endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    /// As it was given; outputs name it so.
    pub(crate) given: String,
    pub(crate) scheme: Scheme,
    pub(crate) place: Place,
}

/// The port that a URL without one means.
const PORT: u16 = 2379;

impl Target {
    pub(crate) fn parse(given: &str) -> Result<Self, String> {
        let bad = |why: &str| format!("endpoint {given:?}: {why}");
        let (scheme, rest) = match given.split_once("://") {
            Some((name, rest)) => match name.to_ascii_lowercase().as_str() {
                "http" => (Scheme::Plain, rest),
                "https" => (Scheme::Secured, rest),
                "unix" => return Ok(Self::unix(given, Scheme::Open, rest)),
                "unixs" => return Ok(Self::unix(given, Scheme::Secured, rest)),
                _ => return Err(bad("the scheme must be http, https, unix or unixs")),
            },
            None => match given.split_once(':') {
                Some(("unix", path)) => return Ok(Self::unix(given, Scheme::Open, path)),
                Some(("unixs", path)) => return Ok(Self::unix(given, Scheme::Secured, path)),
                _ => (Scheme::Open, given),
            },
        };
        let authority = rest.split('/').next().unwrap_or_default();
        let (host, port) = split_port(authority).ok_or_else(|| bad("expected host:port"))?;
        Ok(Self { given: given.to_owned(), scheme, place: Place::Tcp(host, port) })
    }

    fn unix(given: &str, scheme: Scheme, path: &str) -> Self {
        Self { given: given.to_owned(), scheme, place: Place::Unix(path.to_owned()) }
    }

    /// What certificates of the other side are checked against.
    pub(crate) fn host(&self) -> &str {
        match &self.place {
            Place::Tcp(host, _) => host,
            Place::Unix(_) => "localhost",
        }
    }

    /// What the server is called in requests.
    pub(crate) fn authority(&self) -> String {
        match &self.place {
            Place::Tcp(host, port) if host.contains(':') => format!("[{host}]:{port}"),
            Place::Tcp(host, port) => format!("{host}:{port}"),
            Place::Unix(_) => "localhost".to_owned(),
        }
    }
}

/// A host and its port; an address of version 6 stands in brackets.
fn split_port(authority: &str) -> Option<(String, u16)> {
    if let Some(rest) = authority.strip_prefix('[') {
        let (host, port) = rest.split_once(']')?;
        let port = match port.strip_prefix(':') {
            Some(port) => port.parse().ok()?,
            None if port.is_empty() => PORT,
            None => return None,
        };
        return Some((host.to_owned(), port));
    }
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) => (host, port.parse().ok()?),
        None => (authority, PORT),
    };
    (!host.contains(':')).then_some(())?;
    // As in a listen URL, no host is this one.
    let host = if host.is_empty() { "localhost" } else { host };
    (!authority.is_empty()).then(|| (host.to_owned(), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_read_with_and_without_a_scheme() {
        for (given, scheme, host, port) in [
            ("127.0.0.1:2379", Scheme::Open, "127.0.0.1", 2379),
            ("http://a:1", Scheme::Plain, "a", 1),
            ("https://a.b:1/", Scheme::Secured, "a.b", 1),
            ("https://a", Scheme::Secured, "a", 2379),
            ("[::1]:5", Scheme::Open, "::1", 5),
            (":7", Scheme::Open, "localhost", 7),
        ] {
            let target = Target::parse(given).unwrap();
            assert_eq!((target.scheme, &target.place), (scheme, &Place::Tcp(host.into(), port)));
        }
        for (given, scheme) in [
            ("unix:///run/x", Scheme::Open),
            ("unix:/run/x", Scheme::Open),
            ("unixs:///run/x", Scheme::Secured),
        ] {
            let target = Target::parse(given).unwrap();
            assert_eq!((target.scheme, target.place), (scheme, Place::Unix("/run/x".into())));
        }
    }

    #[test]
    fn what_is_no_endpoint_is_named() {
        for given in ["", "a:b", "a:99999", "ftp://a:1", "::1:5", "[::1", "http://"] {
            let why = Target::parse(given).unwrap_err();
            assert!(why.starts_with(&format!("endpoint {given:?}: ")), "{why}");
        }
    }
}
