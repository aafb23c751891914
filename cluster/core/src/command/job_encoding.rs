//! Encodes and decodes commands about jobs (`proto/wire/job.proto`).

use proto::wire::command as wire;
use wire::job_command::Kind;

use super::job::{JobChange, JobCommand};
use crate::codec::{message, oneof};

message!(JobCommand = JobCommand { job; change = kind });
oneof!(JobChange = Kind {
    Request = Request(wire::RequestJob {}),
    RequestUrgent = RequestUrgent(wire::RequestJob {}),
    Wake = Wake(wire::RequestJob {}),
    Start(node) = Start(node),
    Report { number, done, total } = Report(wire::ReportJob { number, done, total }),
    ReportFreedBytes { number, bytes } = ReportFreedBytes(wire::ReportFreedBytes { number, bytes }),
    End { number, outcome, done, summary } = End(wire::EndJob { number, outcome, done, summary }),
    Pause(is_paused) = Pause(is_paused),
    AdvanceTo { event } = AdvanceTo(event),
});

#[cfg(test)]
#[path = "job_encoding_test.rs"]
pub(super) mod tests;
