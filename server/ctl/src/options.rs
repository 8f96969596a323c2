//! The flags that every command has, with etcdctl's names, defaults and variables.

use std::time::Duration;

use clap::Args;

use crate::connect::{Credentials, Session, Settings, Target, TlsFiles, TlsSettings};
use crate::failure::{Failure, code};
use crate::go::{duration, number};
use crate::prompt;
use crate::show::{Form, Look, Printer};

/// What variables begin with: `ETCDCTL_ENDPOINTS` stands for `--endpoints`.
pub(crate) const ENV_PREFIX: &str = "ETCDCTL_";

/// The flags of all commands. A variable counts where its flag is not given.
#[derive(Args, Clone)]
#[command(
    next_help_heading = "Global options (also environment variables, such as ETCDCTL_ENDPOINTS)"
)]
pub(crate) struct Global {
    /// Client URLs, tried in order: host:port, http://, https:// or unix://
    #[arg(long, global = true, value_name = "ENDPOINT,...", value_delimiter = ',',
          default_value = "127.0.0.1:2379", action = clap::ArgAction::Append)]
    pub(crate) endpoints: Vec<String>,
    /// Output format: simple, json, fields, table or protobuf
    #[arg(
        short,
        long,
        global = true,
        value_name = "FORMAT",
        default_value = "simple",
        hide_default_value = false
    )]
    pub(crate) write_out: String,
    /// Show keys and values as \x61\x62
    #[arg(long, global = true)]
    pub(crate) hex: bool,
    /// User, as NAME or NAME:PASSWORD; prompts if no password is given
    #[arg(
        long,
        global = true,
        value_name = "NAME[:PASSWORD]",
        default_value = "",
        hide_default_value = true
    )]
    pub(crate) user: String,
    /// Password for --user
    #[arg(long, global = true, default_value = "", hide_default_value = true)]
    pub(crate) password: String,
    /// JWT to authenticate with, instead of --user
    #[arg(
        long,
        global = true,
        value_name = "TOKEN",
        default_value = "",
        hide_default_value = true
    )]
    pub(crate) auth_jwt_token: String,
    /// CA bundle (PEM) for verifying servers
    #[arg(long, global = true, value_name = "FILE", default_value = "", hide_default_value = true)]
    pub(crate) cacert: String,
    /// Client certificate (PEM)
    #[arg(long, global = true, value_name = "FILE", default_value = "", hide_default_value = true)]
    pub(crate) cert: String,
    /// Private key (PEM) for --cert
    #[arg(long, global = true, value_name = "FILE", default_value = "", hide_default_value = true)]
    pub(crate) key: String,
    /// Skip verification of server certificates; for testing only
    #[arg(long, global = true)]
    pub(crate) insecure_skip_tls_verify: bool,
    /// Connect without TLS to endpoints that have no scheme, unless certificates are given
    #[arg(long, global = true, num_args = 0..=1, require_equals = true, default_value = "true",
          default_missing_value = "true", value_parser = number::flag_bool,
          action = clap::ArgAction::Set, value_name = "BOOL")]
    pub(crate) insecure_transport: bool,
    /// Timeout for a request, excluding the time to connect
    #[arg(long, global = true, value_name = "TIME", default_value = "5s",
          value_parser = duration::parse)]
    pub(crate) command_timeout: Duration,
    /// Timeout for connecting
    #[arg(long, global = true, value_name = "TIME", default_value = "2s",
          value_parser = duration::parse)]
    pub(crate) dial_timeout: Duration,
    /// Interval between keepalive pings; values below 10s are raised to 10s
    #[arg(long, global = true, value_name = "TIME", default_value = "2s",
          value_parser = duration::parse)]
    pub(crate) keepalive_time: Duration,
    /// Timeout for a keepalive ping; 0 disables pings
    #[arg(long, global = true, value_name = "TIME", default_value = "6s",
          value_parser = duration::parse)]
    pub(crate) keepalive_timeout: Duration,
    /// Maximum request size, in bytes; 0 means no client-side limit
    #[arg(long, global = true, value_name = "BYTES", default_value = "0",
          value_parser = number::flag_i64)]
    pub(crate) max_request_bytes: i64,
    /// Maximum response size, in bytes; 0 means no limit
    #[arg(long, global = true, value_name = "BYTES", default_value = "0",
          value_parser = number::flag_i64)]
    pub(crate) max_recv_bytes: i64,
    /// Log connection attempts to standard error
    #[arg(long, global = true)]
    pub(crate) debug: bool,
    /// DNS domain for SRV discovery (not supported: use --endpoints)
    #[arg(
        short = 'd',
        long,
        global = true,
        value_name = "DOMAIN",
        default_value = "",
        hide = true
    )]
    pub(crate) discovery_srv: String,
    /// Suffix of the SRV service name
    #[arg(long, global = true, value_name = "NAME", default_value = "", hide = true)]
    pub(crate) discovery_srv_name: String,
    /// Accept SRV records of endpoints without TLS
    #[arg(long, global = true, num_args = 0..=1, require_equals = true, default_value = "true",
          default_missing_value = "true", value_parser = number::flag_bool,
          action = clap::ArgAction::Set, value_name = "BOOL", hide = true)]
    pub(crate) insecure_discovery: bool,
}

/// A flag's bound in bytes; 0 is none.
fn bound(bytes: i64) -> usize {
    match usize::try_from(bytes) {
        Ok(0) | Err(_) => usize::MAX,
        Ok(bytes) => bytes,
    }
}

impl Global {
    /// How answers are shown.
    pub(crate) fn printer(&self) -> Result<Printer, Failure> {
        let look = Look { hex: self.hex, value_only: false };
        Ok(Printer { form: Form::parse(&self.write_out)?, look })
    }

    /// The endpoints as they were given; people write blanks behind the commas.
    pub(crate) fn endpoints(&self) -> Vec<String> {
        let endpoints = self.endpoints.iter().map(|endpoint| endpoint.trim());
        endpoints.filter(|endpoint| !endpoint.is_empty()).map(str::to_owned).collect()
    }

    /// A session with all endpoints.
    pub(crate) async fn connect(&self) -> Result<Session, Failure> {
        self.connect_to(&self.endpoints()).await
    }

    /// A session with some endpoints.
    pub(crate) async fn connect_to(&self, endpoints: &[String]) -> Result<Session, Failure> {
        self.open(self.settings()?, endpoints).await
    }

    /// A session with one endpoint and settings that are there already.
    pub(crate) async fn open(
        &self,
        settings: Settings,
        endpoints: &[String],
    ) -> Result<Session, Failure> {
        let targets = endpoints.iter().map(|endpoint| Target::parse(endpoint));
        let targets = targets.collect::<Result<Vec<_>, _>>().map_err(Failure::bad_args)?;
        if self.debug {
            crate::show::tell(format!("endpoints: {endpoints:?}, {settings:?}"));
        }
        Session::open(settings, targets).await
    }

    /// What sessions are made with; asks for a password if one is missing.
    pub(crate) fn settings(&self) -> Result<Settings, Failure> {
        if !self.discovery_srv.is_empty() {
            let text = "--discovery-srv is not supported";
            return Err(Failure::new(code::UNSUPPORTED, text)
                .hint("list the members' client URLs with --endpoints"));
        }
        Ok(Settings {
            tls: TlsSettings::load(&TlsFiles {
                cert: self.cert.clone(),
                key: self.key.clone(),
                cacert: self.cacert.clone(),
                skip_verify: self.insecure_skip_tls_verify,
                insecure_transport: self.insecure_transport,
            })?,
            credentials: self.credentials()?,
            dial_timeout: self.dial_timeout,
            command_timeout: self.command_timeout,
            keepalive_time: self.keepalive_time,
            keepalive_timeout: self.keepalive_timeout,
            request_bytes_max: bound(self.max_request_bytes),
            response_bytes_max: bound(self.max_recv_bytes),
        })
    }

    fn credentials(&self) -> Result<Credentials, Failure> {
        let token = self.auth_jwt_token.clone();
        let (user, password) = login(&self.user, &self.password)?;
        Ok(Credentials { user, password, token })
    }
}

/// Name and password of `--user` and `--password`.
pub(crate) fn login(user: &str, password: &str) -> Result<(String, String), Failure> {
    if user.is_empty() || !password.is_empty() {
        return Ok((user.to_owned(), password.to_owned()));
    }
    match user.split_once(':') {
        Some((user, password)) => Ok((user.to_owned(), password.to_owned())),
        None => Ok((user.to_owned(), prompt::password("Password: ")?)),
    }
}
