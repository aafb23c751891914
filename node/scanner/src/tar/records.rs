//! Parses the PAX records of an entry: lines of the form `length key=value`. The length includes itself and the line's
//! end.

use std::collections::BTreeMap;
use std::str::FromStr;

use crate::error::LayerError;

const MALFORMED: LayerError = LayerError::Tar("a PAX record is malformed");

/// Keys that are kept.
const KEYS: [&str; 15] = [
    "path",
    "linkpath",
    "size",
    "uid",
    "gid",
    "atime",
    "ctime",
    "mtime",
    "GNU.sparse.major",
    "GNU.sparse.minor",
    "GNU.sparse.name",
    "GNU.sparse.size",
    "GNU.sparse.realsize",
    "GNU.sparse.numblocks",
    "GNU.sparse.map",
];

#[derive(Debug, Default)]
pub(super) struct Records(BTreeMap<&'static str, Vec<u8>>);

impl Records {
    pub(super) fn parse(mut text: &[u8]) -> Result<Self, LayerError> {
        let mut records = BTreeMap::new();
        // The first format of sparse files has two records for each part of the file, and no map.
        let (mut map, mut numbers) = (Vec::new(), 0);
        while !text.is_empty() {
            let SplitRecord { key, value, rest } = split_record(text).ok_or(MALFORMED)?;
            text = rest;
            if matches!(key, b"GNU.sparse.offset" | b"GNU.sparse.numbytes") {
                let is_offset = key == b"GNU.sparse.offset";
                if is_offset != (numbers % 2 == 0) || value.contains(&b',') {
                    return Err(MALFORMED);
                }
                if numbers > 0 {
                    map.push(b',');
                }
                map.extend_from_slice(value);
                numbers += 1;
            } else if let Some(known) = KEYS.into_iter().find(|known| known.as_bytes() == key) {
                records.insert(known, value.to_vec());
            }
        }
        if numbers > 0 {
            records.insert("GNU.sparse.map", map);
        }
        Ok(Self(records))
    }

    /// Returns a value. An empty one means the same as none: the value of the header applies.
    pub(super) fn get(&self, key: &str) -> Option<&[u8]> {
        self.0.get(key).map(Vec::as_slice).filter(|value| !value.is_empty())
    }

    pub(super) fn text(&self, key: &str) -> Option<Vec<u8>> {
        self.get(key).map(<[u8]>::to_vec)
    }

    pub(super) fn number(&self, key: &str) -> Option<i64> {
        decimal(self.get(key)?)
    }

    /// Runtimes refuse an entry if one of these values is malformed, even if they do not use it.
    pub(super) fn check_numbers(&self) -> Result<(), LayerError> {
        let has_numbers = ["size", "uid", "gid"].into_iter().filter_map(|key| self.get(key)).all(is_number);
        let has_times = ["atime", "ctime", "mtime"].into_iter().filter_map(|key| self.get(key)).all(is_time);
        if has_numbers && has_times { Ok(()) } else { Err(MALFORMED) }
    }
}

struct SplitRecord<'a> {
    key: &'a [u8],
    value: &'a [u8],
    /// Text after the record.
    rest: &'a [u8],
}

/// Splits off the first record.
fn split_record(text: &[u8]) -> Option<SplitRecord<'_>> {
    let blank = text.iter().position(|byte| *byte == b' ')?;
    let length = decimal::<usize>(&text[..blank])?;
    let (record, rest) = text.split_at_checked(length)?;
    let record = record.get(blank + 1..)?.strip_suffix(b"\n")?;
    let equals = record.iter().position(|byte| *byte == b'=')?;
    let (key, value) = (&record[..equals], &record[equals + 1..]);
    let is_string = matches!(key, b"path" | b"linkpath" | b"uname" | b"gname");
    let has_zero = key.contains(&0) || (is_string && value.contains(&0));
    (!key.is_empty() && !has_zero).then_some(SplitRecord { key, value, rest })
}

pub(super) fn decimal<T: FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}

fn is_number(text: &[u8]) -> bool {
    decimal::<i64>(text).is_some()
}

/// Whether the text is a number of seconds, which may have a fraction.
fn is_time(text: &[u8]) -> bool {
    let mut parts = text.splitn(2, |byte| *byte == b'.');
    parts.next().is_some_and(is_number) && parts.next().unwrap_or_default().iter().all(u8::is_ascii_digit)
}
