//! The bytes of the format, all little-endian; the only file that builds or takes apart any.
//!
//! ```text
//! page header   id 8 │ flags 2 │ count 2 │ overflow 4
//! meta          magic 4 │ version 4 │ page size 4 │ flags 4 │ root 8 │ sequence 8 │
//!   (after a      free list 8 │ pages 8 │ transaction 8 │ FNV-1a of what is before 8
//!    header)
//! leaf element  flags 4 │ position 4 │ key length 4 │ value length 4
//! branch elem.  position 4 │ key length 4 │ page 8
//! bucket        root 8 │ sequence 8 [ │ a page, if root is 0 ]
//! ```
//! A position counts from the beginning of its element.

/// Bytes of a page's header.
pub(crate) const HEADER: usize = 16;

/// Bytes of a leaf's or a branch's element.
pub(crate) const ELEMENT: usize = 16;

/// Bytes of a meta record, behind the header.
pub(crate) const META: usize = 64;

/// Bytes of a bucket's value before the page that may lie in it.
pub(crate) const BUCKET: usize = 16;

pub(crate) const BRANCH_PAGE: u16 = 0x01;
pub(crate) const LEAF_PAGE: u16 = 0x02;
pub(crate) const META_PAGE: u16 = 0x04;
pub(crate) const FREE_PAGE: u16 = 0x10;

/// A leaf element that is a bucket.
pub(crate) const IS_BUCKET: u32 = 1;

/// The meta record of a database that does not keep its free pages in the file.
pub(crate) const NO_FREE_LIST: u64 = u64::MAX;

/// Count of a free list that is too long for it; the first number is the count then.
pub(crate) const COUNT_INSIDE: u16 = u16::MAX;

/// The longest key the format takes.
pub(crate) const KEY_MAX: usize = 32768;

/// The longest value the format takes.
pub(crate) const VALUE_MAX: usize = (1 << 31) - 2;

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;

/// Page sizes that bbolt itself looks for.
const PAGE_SIZES: std::ops::RangeInclusive<u32> = 1024..=1024 << 15;

/// A page's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) id: u64,
    pub(crate) flags: u16,
    pub(crate) count: u16,
    pub(crate) overflow: u32,
}

impl Header {
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        Some(Self {
            id: u64_at(bytes, 0)?,
            flags: u16_at(bytes, 8)?,
            count: u16_at(bytes, 10)?,
            overflow: u32_at(bytes, 12)?,
        })
    }

    pub(crate) fn encode(self) -> [u8; HEADER] {
        let mut out = [0; HEADER];
        out[..8].copy_from_slice(&self.id.to_le_bytes());
        out[8..10].copy_from_slice(&self.flags.to_le_bytes());
        out[10..12].copy_from_slice(&self.count.to_le_bytes());
        out[12..].copy_from_slice(&self.overflow.to_le_bytes());
        out
    }
}

/// What a database says of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Meta {
    pub(crate) page_size: u32,
    pub(crate) root: u64,
    pub(crate) sequence: u64,
    pub(crate) free_list: u64,
    /// Pages there are; one more than the highest page's number.
    pub(crate) pages: u64,
    pub(crate) transaction: u64,
}

impl Meta {
    /// From the bytes behind the page's header; says what is wrong otherwise.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, &'static str> {
        let short = "is truncated";
        if u32_at(bytes, 0).ok_or(short)? != MAGIC {
            return Err("has a wrong magic number");
        }
        if u32_at(bytes, 4).ok_or(short)? != VERSION {
            return Err("has an unsupported version");
        }
        let sum = u64_at(bytes, META - 8).ok_or(short)?;
        if sum != fnv1a(bytes.get(..META - 8).ok_or(short)?) {
            return Err("has a wrong checksum");
        }
        let meta = Self {
            page_size: u32_at(bytes, 8).ok_or(short)?,
            root: u64_at(bytes, 16).ok_or(short)?,
            sequence: u64_at(bytes, 24).ok_or(short)?,
            free_list: u64_at(bytes, 32).ok_or(short)?,
            pages: u64_at(bytes, 40).ok_or(short)?,
            transaction: u64_at(bytes, 48).ok_or(short)?,
        };
        if !PAGE_SIZES.contains(&meta.page_size) || !meta.page_size.is_power_of_two() {
            return Err("has an invalid page size");
        }
        if meta.pages.checked_mul(u64::from(meta.page_size)).is_none() {
            return Err("has an invalid page count");
        }
        Ok(meta)
    }

    pub(crate) fn encode(&self) -> [u8; META] {
        let mut out = [0; META];
        out[..4].copy_from_slice(&MAGIC.to_le_bytes());
        out[4..8].copy_from_slice(&VERSION.to_le_bytes());
        out[8..12].copy_from_slice(&self.page_size.to_le_bytes());
        let numbers = [self.root, self.sequence, self.free_list, self.pages, self.transaction];
        for (place, number) in out[16..].chunks_exact_mut(8).zip(numbers) {
            place.copy_from_slice(&number.to_le_bytes());
        }
        let sum = fnv1a(&out[..META - 8]);
        out[META - 8..].copy_from_slice(&sum.to_le_bytes());
        out
    }

    /// Page sizes under which a second meta record may lie when the first one does not say.
    pub(crate) fn page_sizes() -> impl Iterator<Item = u32> {
        (0..16).map(|shift| 1024_u32 << shift)
    }
}

/// An element of a leaf, its parts as distances from the page's beginning.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeafElement {
    pub(crate) flags: u32,
    pub(crate) key: u64,
    pub(crate) key_len: u64,
    pub(crate) value_len: u64,
}

impl LeafElement {
    pub(crate) fn decode(page: &[u8], index: usize) -> Option<Self> {
        let at = HEADER + ELEMENT * index;
        Some(Self {
            flags: u32_at(page, at)?,
            key: at as u64 + u64::from(u32_at(page, at + 4)?),
            key_len: u64::from(u32_at(page, at + 8)?),
            value_len: u64::from(u32_at(page, at + 12)?),
        })
    }

    pub(crate) fn encode(flags: u32, position: u32, key: u32, value: u32) -> [u8; ELEMENT] {
        let mut out = [0; ELEMENT];
        for (place, number) in out.chunks_exact_mut(4).zip([flags, position, key, value]) {
            place.copy_from_slice(&number.to_le_bytes());
        }
        out
    }
}

/// An element of a branch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BranchElement {
    pub(crate) key: u64,
    pub(crate) key_len: u64,
    pub(crate) page: u64,
}

impl BranchElement {
    pub(crate) fn decode(page: &[u8], index: usize) -> Option<Self> {
        let at = HEADER + ELEMENT * index;
        Some(Self {
            key: at as u64 + u64::from(u32_at(page, at)?),
            key_len: u64::from(u32_at(page, at + 4)?),
            page: u64_at(page, at + 8)?,
        })
    }

    pub(crate) fn encode(position: u32, key: u32, page: u64) -> [u8; ELEMENT] {
        let mut out = [0; ELEMENT];
        out[..4].copy_from_slice(&position.to_le_bytes());
        out[4..8].copy_from_slice(&key.to_le_bytes());
        out[8..].copy_from_slice(&page.to_le_bytes());
        out
    }
}

pub(crate) fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn fnv1a(bytes: &[u8]) -> u64 {
    let step = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_is_fnv_1a() {
        // From the function's own list of test vectors.
        assert_eq!(fnv1a(b""), 0xcbf2_9ce4_8422_2325);
        assert_eq!(fnv1a(b"a"), 0xaf63_dc4c_8601_ec8c);
        assert_eq!(fnv1a(b"foobar"), 0x8594_4171_f739_67e8);
    }

    #[test]
    fn meta_records_round_trip_and_every_flip_and_prefix_is_refused() {
        let meta =
            Meta { page_size: 4096, root: 3, sequence: 0, free_list: 2, pages: 4, transaction: 1 };
        let bytes = meta.encode();
        assert_eq!(Meta::decode(&bytes), Ok(meta));
        for cut in 0..bytes.len() {
            assert!(Meta::decode(&bytes[..cut]).is_err(), "cut at {cut}");
        }
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes;
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(Meta::decode(&flipped).is_err(), "bit {bit}");
        }
        let odd = Meta { page_size: 4097, ..meta };
        assert_eq!(Meta::decode(&odd.encode()), Err("has an invalid page size"));
    }
}
