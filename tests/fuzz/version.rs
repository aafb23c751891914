//! Fuzzes the comparison of versions: for each ecosystem, any three texts must have a consistent order.
#![no_main]

use std::cmp::Ordering;

use advisories::VersionOrder;
use libfuzzer_sys::fuzz_target;

const ORDERS: [VersionOrder; 9] = [
    VersionOrder::Dpkg,
    VersionOrder::Apk,
    VersionOrder::Rpm,
    VersionOrder::Pep440,
    VersionOrder::Semver,
    VersionOrder::NuGet,
    VersionOrder::Maven,
    VersionOrder::Gem,
    VersionOrder::Composer,
];

fuzz_target!(|bytes: &[u8]| {
    let Some((first, text)) = bytes.split_first() else { return };
    let order = ORDERS[usize::from(*first) % ORDERS.len()];
    let text = String::from_utf8_lossy(text);
    let mut versions = text.split('\n');
    let (Some(a), Some(b), Some(c)) = (versions.next(), versions.next(), versions.next()) else { return };
    let compare = |a: &str, b: &str| order.compare(a, b);
    let (Some(ab), Some(bc), Some(ac)) = (compare(a, b), compare(b, c), compare(a, c)) else { return };
    assert_eq!(compare(a, a), Some(Ordering::Equal), "{order:?} {a:?}");
    assert_eq!(compare(b, a), Some(ab.reverse()), "{order:?} {a:?} {b:?}");
    if ab != Ordering::Greater && bc != Ordering::Greater {
        let expected =
            if (ab, bc) == (Ordering::Equal, Ordering::Equal) { Ordering::Equal } else { Ordering::Less };
        assert_eq!(ac, expected, "{order:?} {a:?} {b:?} {c:?}");
    }
});
