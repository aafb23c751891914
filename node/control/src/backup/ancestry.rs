//! Notices that a cluster no longer continues from the newest backup in a place, and keeps that backup for some days.
//!
//! The cluster stores the name of each backup before it saves the state. So the state of a restored or a set-back cluster
//! names the backup from which it continues, and any later one belongs to an abandoned line. No IO.

use proto::backup::{AbandonedBackup, Ancestry, BackupHeader};

use super::names::{backup_name, is_scheduled_name};

/// Time for which an abandoned backup stays: as long as the daily ones in the home of blobs.
pub(crate) const KEPT_MS: u64 = 7 * 24 * 60 * 60 * 1000;

/// The backups in a place, as a cluster sees them at one time.
#[derive(Clone, Copy)]
pub(crate) struct Lines<'a> {
    pub(crate) ancestry: &'a Ancestry,
    pub(crate) names: &'a [&'a str],
    pub(crate) cluster_id: &'a str,
    pub(crate) now_ms: u64,
}

impl<'a> Lines<'a> {
    /// Returns the newest backup, unless the cluster knows of it or of a later one. [`Self::follow`] needs its header.
    pub(crate) fn unknown(self) -> Option<&'a str> {
        let Ancestry { latest, abandoned, .. } = self.ancestry;
        let known = abandoned.iter().map(|backup| backup.name.as_str()).chain(latest.as_deref()).max();
        self.names
            .iter()
            .copied()
            .filter(|name| is_scheduled_name(name))
            .max()
            .filter(|name| Some(*name) > known)
    }

    /// Returns the ancestry with the [unknown](Self::unknown) backup, and with those that its own cluster had abandoned.
    /// `header`: `None` if that backup cannot be read.
    pub(crate) fn follow(self, header: Option<BackupHeader>) -> Ancestry {
        let mut ancestry = self.ancestry.clone();
        let is_own = header.as_ref().is_some_and(|header| header.cluster_id == self.cluster_id);
        // An own backup is from before the cluster had an ancestry here, or got its name from a wrong time.
        let is_of_this_line =
            |name: &&str| is_own && (ancestry.latest.is_none() || **name > *backup_name(self.now_ms));
        let last = self.unknown().filter(|name| !is_of_this_line(name));
        let last =
            last.map(|name| AbandonedBackup { name: name.to_owned(), until_ms: self.now_ms + KEPT_MS });
        for backup in header.into_iter().flat_map(|header| header.ancestry.abandoned).chain(last) {
            let is_known = ancestry.abandoned.iter().any(|known| known.name == backup.name);
            if !is_known && ancestry.latest.as_ref() != Some(&backup.name) {
                ancestry.abandoned.push(backup);
            }
        }
        ancestry.abandoned.retain(|backup| self.names.contains(&backup.name.as_str()));
        ancestry
    }
}

/// Returns the ancestry of the new backup `name`. One that was begun and never appeared is no parent.
pub(crate) fn begin(ancestry: Ancestry, names: &[&str], name: &str) -> Ancestry {
    let parent = ancestry.latest.filter(|latest| latest != name && names.contains(&latest.as_str()));
    Ancestry {
        latest: Some(name.to_owned()),
        parent: parent.or(ancestry.parent),
        abandoned: ancestry.abandoned,
    }
}

/// Returns the backups to which the usual rules of expiry apply.
pub(crate) fn may_expire<'a>(ancestry: &Ancestry, names: &[&'a str], now_ms: u64) -> Vec<&'a str> {
    let kept = ancestry.kept(now_ms);
    let is_kept = |name: &str| kept.iter().any(|backup| backup.name == name);
    names.iter().copied().filter(|name| is_scheduled_name(name) && !is_kept(name)).collect()
}

/// Sorts backups by how much the cluster needs them: its own last one first, those of abandoned lines after it last.
pub(crate) fn by_need<'a>(ancestry: &Ancestry, names: &[&'a str]) -> Vec<&'a str> {
    let own = [&ancestry.latest, &ancestry.parent]
        .into_iter()
        .flatten()
        .find(|name| names.contains(&name.as_str()));
    let mut names = names.to_vec();
    names.sort_by_key(|name| (own.is_some_and(|own| **name > **own), std::cmp::Reverse(*name)));
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A place, to which clusters save at given seconds.
    #[derive(Default)]
    struct Place(Vec<BackupHeader>);

    impl Place {
        fn names(&self) -> Vec<String> {
            self.0.iter().map(|header| backup_name(header.time_ms)).collect()
        }

        fn save(&mut self, cluster_id: &str, ancestry: &Ancestry, second: u64) -> Ancestry {
            let (names, now_ms) = (self.names(), 1000 * second);
            let names: Vec<&str> = names.iter().map(String::as_str).collect();
            let lines = Lines { ancestry, names: &names, cluster_id, now_ms };
            let header = names
                .iter()
                .position(|name| Some(*name) == lines.unknown())
                .map(|place| self.0[place].clone());
            let ancestry = begin(lines.follow(header), &names, &backup_name(now_ms));
            self.0.push(BackupHeader {
                cluster_id: cluster_id.to_owned(),
                index: 1,
                term: 1,
                time_ms: now_ms,
                ancestry: ancestry.clone(),
                ..BackupHeader::default()
            });
            ancestry
        }
    }

    fn abandoned(ancestry: &Ancestry) -> Vec<String> {
        ancestry.abandoned.iter().map(|backup| backup.name.clone()).collect()
    }

    #[test]
    fn a_restore_and_a_snapshot_abandon_the_later_backups_and_the_last_of_them_stays_for_a_week() {
        for cluster_id in ["restored", "old"] {
            let mut place = Place::default();
            let first = place.save("old", &Ancestry::default(), 1);
            let second = place.save("old", &first, 2);
            assert_eq!(place.save("old", &second, 3).abandoned, []);
            let forked = place.save(cluster_id, &first, 4);
            assert_eq!((abandoned(&forked), &forked.parent), (vec![backup_name(3000)], &first.latest));
            assert_eq!(place.save(cluster_id, &forked, 5).abandoned, forked.abandoned);
            // The schedule is removed, and set again.
            assert_eq!(place.save(cluster_id, &Ancestry::default(), 6).abandoned, forked.abandoned);
            let last = backup_name(3000);
            let expires = |now_ms| !may_expire(&forked, &[&last], now_ms).is_empty();
            assert_eq!([3999, 4000].map(|after_ms| expires(KEPT_MS + after_ms)), [false, true]);
        }
    }

    #[test]
    fn a_second_restore_keeps_both_lines_unless_it_continues_one() {
        for (from, expected) in [(0, vec![2000, 3000]), (1, vec![3000]), (2, vec![2000])] {
            let mut place = Place::default();
            let first = place.save("a", &Ancestry::default(), 1);
            let states = [first.clone(), place.save("a", &first, 2), place.save("b", &first, 3)];
            let expected: Vec<String> = expected.into_iter().map(backup_name).collect();
            assert_eq!(abandoned(&place.save("c", &states[from], 4)), expected);
        }
    }

    #[test]
    fn the_last_backup_of_the_own_line_is_needed_most() {
        let begun =
            Ancestry { latest: Some("5".to_owned()), parent: Some("2".to_owned()), abandoned: Vec::new() };
        assert_eq!(by_need(&begun, &["1", "2", "3", "4"]), ["2", "1", "4", "3"]);
        assert_eq!(by_need(&begun, &["2", "4", "5"]), ["5", "4", "2"]);
        assert_eq!(by_need(&Ancestry::default(), &["1", "2"]), ["2", "1"]);
    }

    #[test]
    fn an_upgrade_and_a_corrected_clock_abandon_nothing() {
        let mut place = Place::default();
        place.save("a", &Ancestry::default(), 1);
        let mut ancestry = Ancestry::default();
        for second in [2, 900, 3, 4] {
            ancestry = place.save("a", &ancestry, second);
            assert_eq!(ancestry.abandoned, []);
        }
    }
}
