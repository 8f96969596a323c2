//! Why a command failed: the text, the exit code that scripts go by, and what can be done about it.

use std::error::Error as _;

use keelson_api::errors::Error as EtcdError;
use tonic::{Code, Status};

use crate::connect::DialFailed;

/// Exit codes, which are etcdctl's.
pub(crate) mod code {
    /// It did not work.
    pub(crate) const ERROR: u8 = 1;
    /// No connection, or no login.
    pub(crate) const BAD_CONNECTION: u8 = 2;
    /// What was read from standard input makes no sense.
    pub(crate) const INVALID_INPUT: u8 = 3;
    /// A form or feature that there is not.
    pub(crate) const UNSUPPORTED: u8 = 4;
    /// Ended by a signal, by the server, or some members are unhealthy.
    pub(crate) const INTERRUPTED: u8 = 5;
    /// Wrong arguments.
    pub(crate) const BAD_ARGS: u8 = 128;
    /// A signal ended the command under a lock.
    pub(crate) const SIGNALLED: u8 = 255;
}

/// What is said where time ran out.
pub(crate) const OVERDUE: &str = "context deadline exceeded";

/// A command's failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) code: u8,
    /// After `Error: `; nothing is printed if it is empty.
    pub(crate) text: String,
    /// After `Hint: `, on a line of its own.
    pub(crate) hint: Option<String>,
}

impl Failure {
    pub(crate) fn new(code: u8, text: impl Into<String>) -> Self {
        Self { code, text: text.into(), hint: None }
    }

    pub(crate) fn bad_args(text: impl Into<String>) -> Self {
        Self::new(code::BAD_ARGS, text)
    }

    /// All has been said; only the exit code is left.
    pub(crate) fn silent(code: u8) -> Self {
        Self::new(code, "")
    }

    pub(crate) fn overdue(cause: Option<String>) -> Self {
        let generic = "the request timed out; check for a leader with `endpoint status --cluster`, \
                       or raise --command-timeout";
        let hint = cause.or_else(|| Some(generic.to_owned()));
        Self { code: code::ERROR, text: OVERDUE.to_owned(), hint }
    }

    #[must_use]
    pub(crate) fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    #[must_use]
    pub(crate) fn with_code(self, code: u8) -> Self {
        Self { code, ..self }
    }

    /// The same failure with its text put into another.
    #[must_use]
    pub(crate) fn wrap(self, around: impl FnOnce(&str) -> String) -> Self {
        Self { text: around(&self.text), ..self }
    }

    /// What is printed on standard error.
    pub(crate) fn report(&self) -> String {
        let mut report = String::new();
        if !self.text.is_empty() {
            report.push_str(&format!("Error: {}\n", self.text));
        }
        if let Some(hint) = &self.hint {
            report.push_str(&format!("Hint: {hint}\n"));
        }
        report
    }
}

/// Why no connection stood, if that is what the status is about. Then nothing was sent.
pub(crate) fn dial_failure(status: &Status) -> Option<&DialFailed> {
    let mut source = status.source();
    while let Some(error) = source {
        if let Some(found) = error.downcast_ref::<DialFailed>() {
            return Some(found);
        }
        source = error.source();
    }
    None
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        if let Some(failed) = dial_failure(&status) {
            return Self::overdue(Some(failed.to_string()));
        }
        let message = status.message();
        if message.starts_with("h2 protocol error") || message.starts_with("transport error") {
            let why = "the connection was closed: check the endpoint's port and scheme (http or https); \
                 with TLS, check --cert and --key, and see the member's log";
            return Self::overdue(Some(format!("{why} ({message})")));
        }
        let hint = EtcdError::from_status(&status).and_then(hint_for).map(str::to_owned);
        let is_known = |error: &EtcdError| {
            error.name().starts_with("ErrGRPC") && error.text() == status.message()
        };
        // As etcd's client says what it has no name for.
        let name = match format!("{:?}", status.code()).as_str() {
            "Cancelled" => "Canceled".to_owned(),
            name => name.to_owned(),
        };
        let text = if EtcdError::ALL.iter().any(is_known) {
            message.to_owned()
        } else if status.code() == Code::DeadlineExceeded {
            OVERDUE.to_owned()
        } else {
            format!("rpc error: code = {name} desc = {message}")
        };
        Self { code: code::ERROR, text, hint }
    }
}

/// What can be done about an error of the server's.
fn hint_for(error: EtcdError) -> Option<&'static str> {
    #[expect(clippy::wildcard_enum_match_arm, reason = "most errors say all there is to say")]
    let hint = match error {
        EtcdError::UserEmpty => "authentication is enabled: pass --user NAME:PASSWORD",
        EtcdError::AuthFailed => {
            "check the user name and password; root can reset a password with `user passwd NAME`"
        }
        EtcdError::PermissionDenied => {
            "the user's roles do not allow this; `user get NAME --detail` lists their permissions"
        }
        EtcdError::InvalidAuthToken => "the auth token is no longer valid; run the command again",
        EtcdError::NoSpace => {
            "delete and compact keys, or start members with a larger --quota-backend-bytes; `endpoint status -w table` shows sizes"
        }
        EtcdError::Compacted => "that revision was compacted; omit --rev, or use a later revision",
        EtcdError::FutureRev => "no such revision yet; `get KEY -w json` shows the current one",
        EtcdError::LeaseNotFound => {
            "the lease expired or was revoked; `lease list` shows active leases"
        }
        EtcdError::RootUserNotExist => "create it first: `user add root`",
        EtcdError::NoLeader
        | EtcdError::Timeout
        | EtcdError::TimeoutDueToLeaderFail
        | EtcdError::TimeoutDueToConnectionLost
        | EtcdError::Unhealthy => {
            "check that a majority of members is running: `endpoint health --cluster`"
        }
        EtcdError::RequestTooLarge => "send less data, or raise the server's --max-request-bytes",
        EtcdError::TooManyOps => "split the transaction, or raise the server's --max-txn-ops",
        EtcdError::NotLeader => {
            "send the request to the leader; `endpoint status --cluster -w table` shows it"
        }
        EtcdError::MemberNotFound => "`member list` shows the ids, in hexadecimal",
        EtcdError::LearnerNotReady => "wait until the learner has caught up, then try again",
        EtcdError::MemberNotEnoughStarted => {
            "the change would lose quorum; first start or remove the members that are down"
        }
        EtcdError::Corrupt => {
            "a member's data differs; compare them with `endpoint hashkv --cluster`"
        }
        _ => return None,
    };
    Some(hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_say_cause_and_remedy() {
        let failure = Failure::from(EtcdError::UserEmpty.status());
        assert_eq!(
            failure.report(),
            "Error: etcdserver: user name is empty\nHint: authentication is enabled: pass --user \
             NAME:PASSWORD\n"
        );
        assert_eq!(Failure::silent(5).report(), "");
        assert_eq!(Failure::bad_args("x").code, 128);
    }
}
