//! The record of the bucket that is the home of blobs. It has what decides on copies; the bucket's address is in the
//! document [`super::RegistryDocument::Bucket`].

use proto::wire::record as wire;

use super::blob::Copies;
use super::record;
use crate::codec::choice;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketRecord {
    /// Index of the log entry that last set the bucket. Reports about objects name it, since the address may change.
    pub version: u64,
    /// Copies that disks keep of a blob in the bucket.
    pub disk_copies: u32,
    pub state: BucketState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketState {
    Active,
    /// Its copies can be read, but replace no disk copy. Each is forgotten once the disks have enough.
    Draining,
    /// Its copies are forgotten at once.
    Lost,
}

impl BucketRecord {
    pub fn is_active(&self) -> bool {
        self.state == BucketState::Active
    }

    /// Returns how many copies the disks must keep, if the cluster relies on the bucket for a blob with these copies.
    pub fn disk_copies_for(self, copies: &Copies) -> Option<u32> {
        (self.is_active() && copies.is_in_bucket()).then_some(self.disk_copies)
    }
}

/// List of blobs that the bucket lacks. With two, pushes do not wait for the move of a large cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UploadQueue {
    /// Pushed blobs, and those whose object was lost.
    New = 1,
    /// Blobs that the cluster had when it got the bucket, or was restored.
    Existing = 2,
}

impl UploadQueue {
    pub const ALL: [Self; 2] = [Self::New, Self::Existing];
}

choice!(BucketState: u32 => { Active = 1, Draining = 2, Lost = 3 });
record!(BucketRecord = Bucket { version, disk_copies, state });
