//! The domains of Amazon's services. Each partition, a group of regions, has its own (botocore, `partitions.json`).

/// Beginning of the names of regions, and their domain with IPv4 only. The first match decides.
const PARTITIONS: [(&str, &str); 7] = [
    ("cn-", "amazonaws.com.cn"),
    ("eusc-", "amazonaws.eu"),
    ("us-iso-", "c2s.ic.gov"),
    ("us-isob-", "sc2s.sgov.gov"),
    ("eu-isoe-", "cloud.adc-e.uk"),
    ("us-isof-", "csp.hci.ic.gov"),
    ("", "amazonaws.com"),
];

pub(crate) fn domains() -> impl Iterator<Item = &'static str> {
    PARTITIONS.into_iter().map(|(_, domain)| domain)
}

/// Returns the URL of `s3` or `sts` in a region.
pub(crate) fn endpoint(service: &str, region: &str) -> String {
    let partition = PARTITIONS.into_iter().find(|(prefix, _)| region.starts_with(prefix));
    format!("https://{service}.{region}.{}", partition.unwrap_or_default().1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_region_chooses_the_domain() {
        for host in [
            "sts.eu-west-1.amazonaws.com",
            "sts.us-gov-west-1.amazonaws.com",
            "sts.cn-northwest-1.amazonaws.com.cn",
            "sts.eusc-de-east-1.amazonaws.eu",
            "sts.us-isob-east-1.sc2s.sgov.gov",
        ] {
            assert_eq!(endpoint("sts", host.split('.').nth(1).expect("a region")), format!("https://{host}"));
        }
    }
}
