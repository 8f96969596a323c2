//! The lock checker: of what was added in sections whose write depends on the lock's key, nothing is
//! lost and nothing comes twice; of other sections what was lost is counted, since a lock alone
//! cannot keep it.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::verdict::{Findings, Verdict};
use crate::history::{Added, History, Section};
use crate::workload::{GUARDED, UNGUARDED, elements};

/// Checks a history.
pub fn check(history: &History) -> Verdict {
    let mut found = Findings::new("lock");
    let finals = final_lists(history);
    let mut lists: BTreeMap<&str, Vec<&Section>> = BTreeMap::new();
    for section in &history.sections {
        lists.entry(&section.list).or_default().push(section);
    }
    let (mut unguarded, mut lost_unguarded) = (0, 0);
    for (list, sections) in &lists {
        let Some(last) = finals.get(list) else { continue };
        let lost = check_list(list, sections, last, &mut found);
        if list.starts_with(UNGUARDED) {
            unguarded += sections.len();
            lost_unguarded += lost.len();
            continue;
        }
        for section in lost {
            let text = format!("the final read of {list} lacks {}", section.element);
            found.add("lost-update", text, [format!("{section:?}")]);
        }
        check_tokens(list, sections, &mut found);
    }
    let stalled = history.sections.iter().filter(|section| section.stalled).count();
    let refused = history.sections.iter().filter(|s| s.added == Added::Refused).count();
    if !history.sections.is_empty() {
        found.note(format!(
            "{lost_unguarded} of {unguarded} unfenced updates lost; {refused} rejected by \
             fencing; {stalled} holders stalled"
        ));
    }
    let undecided = lists.keys().find(|list| !finals.contains_key(*list));
    let undecided = undecided.map(|list| format!("no final read of {list}"));
    found.verdict(history.sections.len(), undecided)
}

/// The lists as the last reads of everything show them.
fn final_lists(history: &History) -> HashMap<&str, Vec<&str>> {
    let mut finals = HashMap::new();
    for op in history.ops.iter().filter(|op| !op.request.is_serializable()) {
        for kv in op.response().into_iter().flat_map(|response| response.answer.kvs()) {
            if kv.key.starts_with(GUARDED) || kv.key.starts_with(UNGUARDED) {
                finals.insert(kv.key.as_str(), elements(&kv.value).collect());
            }
        }
    }
    finals
}

/// What was acknowledged and is not in a list; reports what is there and must not be.
fn check_list<'a>(
    list: &str,
    sections: &[&'a Section],
    last: &[&str],
    found: &mut Findings,
) -> Vec<&'a Section> {
    let by_element: HashMap<&str, &Section> =
        sections.iter().map(|section| (section.element.as_str(), *section)).collect();
    let mut seen = HashSet::new();
    for element in last {
        if !seen.insert(*element) {
            found.add("duplicated-update", format!("{list} holds {element} twice"), [""; 0]);
        }
        match by_element.get(element) {
            Some(section) if section.added == Added::Refused => {
                let text = format!("{list} holds {element}, whose write was refused");
                found.add("refused-update", text, [format!("{section:?}")]);
            }
            Some(_) => {}
            None => {
                found.add(
                    "phantom-update",
                    format!("{element} was never added to {list}"),
                    [""; 0],
                );
            }
        }
    }
    let lost = sections.iter().filter(|section| {
        matches!(section.added, Added::At(_)) && !seen.contains(section.element.as_str())
    });
    lost.copied().collect()
}

/// Whoever holds the lock later has a newer token, so that writes that depend on theirs follow each
/// other in the order of tokens, one for each.
fn check_tokens(list: &str, sections: &[&Section], found: &mut Findings) {
    let mut written: Vec<(i64, &Section)> = sections
        .iter()
        .filter_map(|section| match section.added {
            Added::At(revision) => Some((revision, *section)),
            Added::Refused | Added::Unknown => None,
        })
        .collect();
    written.sort_by_key(|(revision, _)| *revision);
    for pair in written.windows(2) {
        let [(_, before), (_, after)] = pair else { continue };
        if after.token <= before.token {
            let text = format!("{list}: token {} after {}", after.token, before.token);
            found.add("token-went-back", text, [format!("{before:?}"), format!("{after:?}")]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Answer, Kv, Op, Outcome, RangeRequest, Request, Response};

    fn history(sections: &[(&str, &str, i64, Added)], lists: &[(&str, &str)]) -> History {
        let kv = |(key, value): &(&str, &str)| Kv {
            key: (*key).to_owned(),
            value: (*value).to_owned(),
            create: 2,
            modified: 2,
            version: 1,
        };
        let kvs: Vec<Kv> = lists.iter().map(kv).collect();
        let read = Op {
            id: 0,
            process: 0,
            node: 0,
            life: (1, 1),
            invoked: 1,
            completed: 2,
            request: Request::range(RangeRequest::prefix("j/")),
            outcome: Outcome::Ok(Response {
                header: <_>::default(),
                answer: Answer::Range { count: 0, kvs },
            }),
        };
        let section = |(list, element, token, added): &(&str, &str, i64, Added)| Section {
            process: 0,
            node: 0,
            list: (*list).to_owned(),
            element: (*element).to_owned(),
            token: *token,
            guarded: list.starts_with(GUARDED),
            stalled: false,
            added: *added,
        };
        History { sections: sections.iter().map(section).collect(), ..History::of(vec![read]) }
    }

    #[test]
    fn what_is_in_the_list_is_not_lost() {
        let (guarded, bare) = (format!("{GUARDED}0"), format!("{UNGUARDED}0"));
        let sections = [
            (&guarded[..], "a", 3, Added::At(4)),
            (&guarded, "b", 5, Added::Unknown),
            (&guarded, "c", 7, Added::Refused),
            (&guarded, "d", 9, Added::At(10)),
            (&bare, "e", 9, Added::At(11)),
        ];
        let good = check(&history(&sections, &[(&guarded, "a d"), (&bare, "")]));
        assert!(good.is_clean(), "{good:?}");
        assert!(good.note.unwrap().contains("1 of 1 unfenced updates lost; 1 rejected"));
        for (list, kind) in [
            ("d", "lost-update"),
            ("a d a", "duplicated-update"),
            ("a c d", "refused-update"),
            ("a x d", "phantom-update"),
        ] {
            let bad = check(&history(&sections, &[(&guarded, list), (&bare, "e")]));
            assert!(bad.has(kind) && bad.counts.len() == 1, "{list}: {bad:?}");
        }
        let cut = check(&history(&sections, &[(&bare, "e")]));
        assert!(cut.undecided.is_some());
    }

    #[test]
    fn tokens_grow_with_revisions() {
        let list = format!("{GUARDED}0");
        let sections = [(&list[..], "a", 9, Added::At(10)), (&list, "b", 3, Added::At(11))];
        assert!(check(&history(&sections, &[(&list, "a b")])).has("token-went-back"));
    }
}
