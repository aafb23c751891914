//! Parses and formats sizes as people write them, such as `2TiB`, `10 GiB` or `1.5 GB`.

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a size such as 2TiB, 1.5 GiB, 500GB or 1048576 is needed")]
pub struct SizeError;

/// Maximum number of digits after the point.
const MAX_DECIMALS: usize = 9;

/// Returns the bytes of a size, rounded down. Units with an i are binary, the others decimal.
pub fn parse(text: &str) -> Result<u64, SizeError> {
    let text = text.trim();
    let (number, unit) =
        text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    let unit = unit.trim_start().to_ascii_uppercase();
    let factor: u128 = match unit.as_bytes() {
        b"" | b"B" => 1,
        [prefix, rest @ ..] => {
            let power = b"KMGTP".iter().zip(1..).find(|(known, _)| *known == prefix).ok_or(SizeError)?.1;
            match rest {
                b"IB" => 1024_u128.pow(power),
                b"B" => 1000_u128.pow(power),
                _ => return Err(SizeError),
            }
        }
    };
    let (whole, decimals) = match number.split_once('.') {
        None => (number, "0"),
        // `1.000` is more likely a thousand than a fraction of a byte.
        Some((whole, decimals)) if factor > 1 && decimals.len() <= MAX_DECIMALS => (whole, decimals),
        Some(_) => return Err(SizeError),
    };
    let digits = |text: &str| text.parse::<u64>().map(u128::from).map_err(|_| SizeError);
    let scale = decimals.bytes().fold(1, |scale, _| scale * 10);
    u64::try_from(digits(whole)? * factor + digits(decimals)? * factor / scale).map_err(|_| SizeError)
}

/// Like [`parse`], for bytes a second. The text may end with `/s`.
pub fn parse_rate(text: &str) -> Result<u64, SizeError> {
    parse(text.strip_suffix("/s").unwrap_or(text))
}

/// Formats a size in bytes, such as `1.5 KiB`.
pub fn format(count: u64) -> String {
    const UNITS: [&str; 6] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    let mut unit = 0;
    while unit + 1 < UNITS.len() && count >> (10 * (unit + 1)) > 0 {
        unit += 1;
    }
    let tenths = (u128::from(count) * 10) >> (10 * unit);
    if unit == 0 { format!("{count} B") } else { format!("{}.{} {}", tenths / 10, tenths % 10, UNITS[unit]) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read() {
        let read = ["0", "17", "1KiB", "2 TiB", "3gb", "1.5TiB", " 0.1\u{a0}kB"].map(parse);
        assert_eq!(read, [0, 17, 1024, 2 << 40, 3_000_000_000, 3 << 39, 100].map(Ok));
        for wrong in
            ["", "TiB", "-1", "1XB", "1G", "99999999PiB", "1.000", "1,5GiB", "1.GiB", ".5GiB", "1.2.3GB"]
        {
            assert_eq!(parse(wrong), Err(SizeError), "{wrong}");
        }
    }
}
