//! The lease checker: no lease ends before its time has passed since the last renewal that succeeded
//! was asked for, and none comes back. That all end is seen when a round ends.

use super::verdict::{Findings, Verdict};
use crate::history::{History, LeaseLook, seconds};

/// Checks a history.
pub fn check(history: &History) -> Verdict {
    let mut found = Findings::new("lease");
    for look in &history.leases {
        let LeaseLook { key, ttl, renewed, answered, was_gone, there, .. } = look;
        let age = answered.saturating_sub(*renewed);
        if !there && age < *ttl {
            let text = format!("{key} is gone {} s after its renewal", seconds(age));
            found.add("ended-early", text, [format!("{look:?}")]);
        }
        if *there && *was_gone {
            found.add("came-back", format!("{key} was gone"), [format!("{look:?}")]);
        }
    }
    if !history.leases.is_empty() {
        let gone = history.leases.iter().filter(|look| !look.there && !look.was_gone).count();
        found.note(format!("{gone} leases expired"));
    }
    found.verdict(history.leases.len(), None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_has_its_time_and_ends_once() {
        let look = |answered, was_gone, there| LeaseLook {
            process: 0,
            node: 0,
            key: "k".to_owned(),
            ttl: 100,
            renewed: 50,
            answered,
            was_gone,
            there,
            how: "read".to_owned(),
        };
        let of = |look| check(&History { leases: vec![look], ..History::default() });
        for good in [look(149, false, true), look(150, false, false), look(900, false, true)] {
            assert!(of(good).is_clean());
        }
        assert!(of(look(149, false, false)).has("ended-early"));
        assert!(of(look(200, true, true)).has("came-back"));
    }
}
