//! Says before a schedule is stored whether it deletes backups that would otherwise stay.

use std::time::Duration;

use proto::admin::backup::{BackupSchedule, BackupTarget};

use super::bucket;
use super::names::is_scheduled_name;
use super::retention::backup_names;
use crate::Control;

const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// `kept_before` is the limit of the present schedule, if that has the same target.
pub(super) async fn note(
    control: &Control,
    target: &BackupTarget,
    schedule: &BackupSchedule,
    kept_before: Option<u32>,
) -> Option<String> {
    let keep = schedule.keep;
    let enough = match kept_before {
        _ if matches!(target, BackupTarget::Registry { .. }) => return None,
        Some(kept) => kept as usize,
        None => tokio::time::timeout(LIST_TIMEOUT, count_backups(control, target, schedule)).await.ok()??,
    };
    (enough > keep as usize).then(|| {
        format!(
            "a backup starts at once, and then deletes all but the newest {keep}; --keep {enough} keeps \
             as many as before"
        )
    })
}

/// `None`: this node cannot list the target.
async fn count_backups(control: &Control, target: &BackupTarget, schedule: &BackupSchedule) -> Option<usize> {
    let mut names = Vec::new();
    match target {
        BackupTarget::Directory(path) => {
            let path = path.clone();
            names = tokio::task::spawn_blocking(move || backup_names(&path)).await.ok()?.ok()?;
        }
        BackupTarget::Bucket(_) => {
            let opened = bucket::open(&control.store, &schedule.bucket()).await.ok()?;
            names.extend(bucket::list_backups(&opened).await.ok()?.into_iter().map(|backup| backup.name));
        }
        BackupTarget::Registry { .. } => {}
    }
    Some(names.iter().filter(|name| is_scheduled_name(name)).count())
}
