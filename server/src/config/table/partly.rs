//! Flags that work for some values: what each refuses, and why.

use super::super::suites;
use super::super::value::Value;

/// No NUL may reach a system call.
pub(super) fn path(value: &Value) -> Option<String> {
    let Value::Text(text) = value else { return None };
    text.contains('\0').then(|| "a path must not contain a zero byte".to_owned())
}

/// Nothing else can be asked of one that is gone.
pub(super) fn proxy(value: &Value) -> Option<String> {
    let Value::Text(text) = value else { return None };
    let is_asked = matches!(text.as_str(), "on" | "readonly");
    is_asked.then(|| "etcd's proxies are not supported".to_owned())
}

/// Kinds of tokens and their options. Files are read at the start.
pub(super) fn auth_token(value: &Value) -> Option<String> {
    let Value::Text(text) = value else { return None };
    path(value).or_else(|| super::super::auth_token::parse(text).err())
}

/// Journald is not written to directly.
pub(super) fn log_outputs(value: &Value) -> Option<String> {
    let Value::List(outputs) = value else { return None };
    outputs
        .iter()
        .find(|output| output.starts_with("systemd/"))
        .map(|output| format!("{output} is not supported yet: use stderr, which journald captures"))
}

/// Suites that the TLS library has.
pub(super) fn cipher_suites(value: &Value) -> Option<String> {
    let Value::List(names) = value else { return None };
    suites::refused(names)
}
