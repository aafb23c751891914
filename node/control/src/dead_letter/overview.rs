//! Reads the dead letters of all jobs, for the status and for the leader's schedule.

use cluster::StateReader;
use cluster_core::command::image::ImageCommand;
use cluster_core::command::{Command, JobChange, JobCommand};
use cluster_core::plan::problems::SetAside;
use cluster_core::record::Job;
use cluster_core::state;
use proto::admin::integration::DeadLetter;
use store::RegistryResult as Result;

use super::schedule::{Retry, due};
use super::{KIND, Location, SCAN_PREFIX, image_of, item, list};
use crate::job_run::settings;

/// Returns the jobs that have letters, with these. One scan stands for all of its registry.
fn of_all_jobs(reader: &StateReader) -> Result<Vec<(Job, Vec<DeadLetter>)>> {
    let mut found = Vec::new();
    for registry in &state::document::registries(reader)? {
        if state::document::documents(reader, registry, KIND, None, 1)?.items.is_empty() {
            continue;
        }
        for job in state::event_consumer::event_consumers(reader, registry)? {
            let letters = list(reader, &job)?;
            found.extend((!letters.is_empty()).then_some((job, letters)));
        }
        let scans = Location { registry, prefix: SCAN_PREFIX.to_owned() }.list(reader)?;
        if let Some((repository, digest)) = scans.first().and_then(image_of) {
            found.push((Job::Scan(repository, digest), scans));
        }
    }
    Ok(found)
}

pub(crate) fn set_aside(reader: &StateReader) -> Result<Vec<SetAside>> {
    let describe = |(job, letters): (Job, Vec<DeadLetter>)| {
        let first = letters.first()?;
        let (since_ms, item, reason) = (first.event.time_ms, item(&first.event), first.reason.clone());
        Some(SetAside { job, count: letters.len(), since_ms, item, reason })
    };
    Ok(of_all_jobs(reader)?.into_iter().filter_map(describe).collect())
}

/// Returns the commands that start the jobs whose letters are due, and that delete the letters of deleted images.
pub(crate) fn due_retries(reader: &StateReader, now_ms: u64) -> Result<Vec<Command>> {
    let mut commands = Vec::new();
    for (job, letters) in of_all_jobs(reader)? {
        let Some(location) = Location::of(&job) else { continue };
        if let Job::Scan(..) = job {
            commands.append(&mut scan_retries(reader, &location, letters, now_ms)?);
            continue;
        }
        // An event has happened, whatever became of its image.
        for letter in letters.iter().filter(|_| !matches!(job, Job::Webhook(..))) {
            if let Some((repository, digest)) = image_of(letter)
                && state::manifest::manifest(reader, &repository, &digest)?.is_none()
            {
                commands.push(location.deletion(&letter.event)?);
            }
        }
        let is_idle = state::job::job(reader, &job)?
            .is_some_and(|record| record.run.is_none() && record.due_ms.is_none());
        if is_idle && !due(letters, settings::changed_ms(reader, &job)?, now_ms).is_empty() {
            commands.push(Command::Job(Box::new(JobCommand { job, change: JobChange::Wake })));
        }
    }
    Ok(commands)
}

/// A scan that has ended has no job to wake, so it is requested anew.
fn scan_retries(
    reader: &StateReader,
    location: &Location<'_>,
    letters: Vec<DeadLetter>,
    now_ms: u64,
) -> Result<Vec<Command>> {
    let (mut commands, due) = (Vec::new(), due(letters.clone(), 0, now_ms));
    for letter in letters {
        let Some((repository, digest)) = image_of(&letter) else { continue };
        match state::image::scan(reader, &repository, &digest)? {
            // The image was deleted.
            None => commands.push(location.deletion(&letter.event)?),
            Some(scan) if !scan.is_pending && due.contains(&letter) => {
                // The request may be refused, and must not be repeated at once.
                let retry_ms = Retry::Rarely.time_ms(Some(&letter), now_ms);
                commands.push(location.put(&DeadLetter { at_ms: now_ms, retry_ms, ..letter })?);
                commands.push(ImageCommand::RequestScan { repository, digest }.into());
            }
            Some(_) => {}
        }
    }
    Ok(commands)
}
