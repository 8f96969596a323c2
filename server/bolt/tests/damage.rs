//! Whatever the bytes are, the answer is a value or an error.
#![allow(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

use keelson_bolt::{Bucket, Content, Database, Error, Plan, Writer};

/// Three levels, a large value, an empty bucket, two buckets.
fn small() -> Vec<u8> {
    let long = vec![b'v'; 5000];
    let entries: Vec<_> = (0..40_u32)
        .map(|n| {
            let key = format!("{n:04}{}", "k".repeat(900));
            (key.into_bytes(), if n == 20 { long.clone() } else { vec![b'x'; 30] })
        })
        .collect();
    let mut plan = Plan::default();
    plan.bucket(b"empty").unwrap();
    plan.bucket(b"full").unwrap();
    for (key, value) in &entries {
        plan.entry(key.len(), value.len()).unwrap();
    }
    plan.bucket(b"one").unwrap();
    plan.entry(1, 1).unwrap();
    let mut writer = Writer::new(Vec::new(), plan.finish()).unwrap();
    writer.bucket(b"empty").unwrap();
    writer.bucket(b"full").unwrap();
    for (key, value) in &entries {
        writer.entry(key, value).unwrap();
    }
    writer.bucket(b"one").unwrap();
    writer.entry(b"k", b"v").unwrap();
    writer.finish().unwrap()
}

fn walk(bucket: &Bucket<'_, Vec<u8>>, depth: usize, found: &mut usize) -> Result<(), Error> {
    let mut cursor = bucket.cursor();
    while let Some((_, content)) = cursor.next()? {
        *found += 1;
        if let Content::Bucket(value) = content {
            let value = value.to_vec();
            if depth < 4 {
                walk(&cursor.bucket_of(&value)?, depth + 1, found)?;
            }
        }
    }
    Ok(())
}

/// Everything that can be asked. Whether it was sound.
fn read(bytes: Vec<u8>) -> Result<usize, Error> {
    let len = bytes.len() as u64;
    let database = Database::open(bytes, len)?;
    let mut found = 0;
    let walked = walk(&database.root()?, 0, &mut found);
    let asked = database.bucket(b"full").and_then(|bucket| match bucket {
        Some(bucket) => bucket.get(b"0007").map(drop),
        None => Ok(()),
    });
    // The check is as strict as whoever reads.
    database.check(&mut |_| {})?;
    walked?;
    asked?;
    Ok(found)
}

#[test]
fn every_byte_of_a_small_file_may_be_any_other() {
    let sound = small();
    assert_eq!(read(sound.clone()).unwrap(), 3 + 40 + 1);
    let mut refused = 0;
    for at in 0..sound.len() {
        for flip in [0x01, 0x80, 0xff] {
            let mut bytes = sound.clone();
            bytes[at] ^= flip;
            refused += usize::from(read(bytes).is_err());
        }
    }
    assert!(refused > 500, "most of headers and elements matter, yet only {refused} were refused");
}

#[test]
fn every_truncation_is_refused() {
    let sound = small();
    for len in 0..sound.len() {
        assert!(read(sound[..len].to_vec()).is_err(), "{len} bytes");
    }
}

#[test]
fn the_older_meta_record_counts_when_the_newer_is_damaged() {
    for page in [0, 4096] {
        let mut bytes = small();
        bytes[page + 20] ^= 1;
        assert_eq!(read(bytes).unwrap(), 44, "page {page}");
    }
    let mut bytes = small();
    bytes[20] ^= 1;
    bytes[4096 + 20] ^= 1;
    let text = read(bytes).unwrap_err().to_string();
    assert_eq!(
        text,
        "not a bbolt database: page 0 (offset 0) has an unsupported version, page 1 was not found"
    );
}

/// Numbers of pages and positions are the dangerous ones: each 8, 4 and 2 bytes of all headers and
/// elements are replaced by numbers that lead elsewhere, in both directions and in circles.
#[test]
fn circles_and_leaps_end() {
    let sound = small();
    let pages = (sound.len() / 4096) as u64;
    let mut tried = 0_u32;
    for page in 2..sound.len() / 4096 {
        for at in (0..16 + 16 * 4).step_by(4) {
            for number in (0..pages + 2).chain([u64::MAX, u64::from(u32::MAX), 1 << 31]) {
                let mut bytes = sound.clone();
                let place = page * 4096 + at;
                bytes[place..place + 8].copy_from_slice(&number.to_le_bytes());
                tried += u32::from(read(bytes).is_err());
            }
        }
    }
    assert!(tried > 1000, "{tried}");
}

#[test]
fn garbage_is_no_database() {
    for len in [0, 1, 79, 80, 4096, 70_000] {
        for byte in [0, 0xff, 0xed] {
            let text = read(vec![byte; len]).unwrap_err().to_string();
            assert!(text.starts_with("not a bbolt database: "), "{text}");
        }
    }
}

#[test]
fn errors_name_page_and_offset() {
    let mut bytes = small();
    // The first leaf's first element: its key's position.
    bytes[3 * 4096 + 16 + 4 + 2] = 0xff;
    let text = read(bytes).unwrap_err().to_string();
    assert_eq!(text, "page 3 at offset 12304: element 0 extends past the page");
}

/// What a cursor and what a check say of a file that was changed.
fn said(edit: impl FnOnce(&mut Vec<u8>)) -> [String; 2] {
    let mut bytes = small();
    edit(&mut bytes);
    let len = bytes.len() as u64;
    let database = Database::open(bytes, len).unwrap();
    let walked = database.root().and_then(|root| walk(&root, 0, &mut 0));
    let checked = database.check(&mut |_| {});
    [walked.map(drop).map_err(|e| e.to_string()), checked.map(drop).map_err(|e| e.to_string())]
        .map(|result| result.err().unwrap_or_default())
}

fn first_branch(bytes: &[u8]) -> usize {
    let page = (2..bytes.len() / 4096).find(|page| bytes[page * 4096 + 8] == 1);
    page.expect("there is one") * 4096
}

#[test]
fn each_page_is_where_it_belongs_and_nowhere_else() {
    let [walked, checked] = said(|bytes| {
        let branch = first_branch(bytes);
        // The second child is the first one once more.
        let child = bytes[branch + 24..branch + 32].to_vec();
        bytes[branch + 40..branch + 48].copy_from_slice(&child);
    });
    assert!(walked.ends_with("key of element 0 is out of order"), "{walked}");
    assert!(checked.ends_with("is referenced twice"), "{checked}");
    for text in said(|bytes| bytes[3 * 4096] = 9) {
        assert_eq!(text, "page 3 at offset 12288: has page id 9 in its header");
    }
    for text in said(|bytes| bytes[3 * 4096 + 14] = 1) {
        assert_eq!(
            text,
            "page 3 at offset 12288: has 65536 overflow pages, which extend past the end of the \
             file"
        );
    }
}

/// Buckets that lie in values are no pages of their own, and none can be in use twice. Each level here
/// has two elements that share a value, which has the next level: a page of them has more paths than
/// anybody can walk.
#[test]
fn no_two_elements_share_their_bytes() {
    // Few enough levels that a check which does walk them ends, and says that all is well.
    const LEVELS: usize = 18;
    let number = |at: usize| u32::try_from(at).unwrap().to_le_bytes();
    let mut value = Vec::new();
    for level in 0..LEVELS {
        // A bucket without a page, and the header of a leaf that it has instead.
        let mut bucket = vec![0; 32];
        bucket[24] = 2;
        if level > 0 {
            bucket[26] = 2;
            // Keys "ab" and "b" end at the same place, behind both elements.
            for (position, key) in [(32, 2), (17, 1)] {
                for part in [1, position, key, value.len()] {
                    bucket.extend(number(part));
                }
            }
            bucket.extend(b"ab");
        }
        bucket.append(&mut value);
        value = bucket;
    }
    let mut plan = Plan::default();
    plan.bucket(b"outer").unwrap();
    plan.entry(5, value.len()).unwrap();
    let mut writer = Writer::new(Vec::new(), plan.finish()).unwrap();
    writer.bucket(b"outer").unwrap();
    writer.entry(b"inner", &value).unwrap();
    let mut bytes = writer.finish().unwrap();
    // The entry becomes a bucket: the first element's flags, in the page that has its key behind it.
    let key = bytes.windows(5).position(|found| found == b"inner").unwrap();
    bytes[key - 16] = 1;
    let len = bytes.len() as u64;
    let text = Database::open(bytes, len).unwrap().check(&mut |_| {}).unwrap_err().to_string();
    assert!(text.ends_with("element 1 overlaps the previous element"), "{text}");
}
