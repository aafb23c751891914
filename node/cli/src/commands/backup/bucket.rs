//! Arguments that all commands for buckets share.

use std::path::Path;

use proto::admin::bucket::BucketLocation;
use proto::encrypted_backup::RecoveryKey;

use crate::client::ClientError;
use crate::text_file::read_file;

#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct BucketServerArgs {
    /// Server of the bucket, such as `https://s3.example` or `https://ACCOUNT.blob.core.windows.net` [default: Amazon's
    /// for s3://, Google's for gs://]
    #[arg(long, value_name = "URL")]
    pub endpoint: Option<String>,
    /// Region of a bucket in S3 [default: `AWS_REGION` of the machine that connects to it, or us-east-1]
    #[arg(long, value_name = "REGION")]
    pub bucket_region: Option<String>,
    /// Log in to the bucket with the role that the cloud gives to the machine or pod
    #[arg(long)]
    pub machine_role: bool,
    /// Name the bucket in the host of requests to S3, not in the path, as Alibaba and Huawei require
    #[arg(long)]
    pub virtual_hosted: bool,
}

impl BucketServerArgs {
    /// The result names no credential.
    pub fn location(&self, url: String) -> BucketLocation {
        let Self { endpoint, bucket_region, machine_role, virtual_hosted } = self.clone();
        BucketLocation { url, endpoint, bucket_region, virtual_hosted, credential: None, machine_role }
    }
}

/// Reads the file of `--recovery-key-file`.
///
/// # Errors
/// Returns a message. It does not repeat the path, because users may type the key in its place.
pub fn read_recovery_key(path: &Path) -> Result<RecoveryKey, String> {
    let text = read_file(path)
        .map_err(|error| format!("the file of --recovery-key-file cannot be read: {error}"))?;
    text.parse().map_err(|error| format!("the content of --recovery-key-file is {error}"))
}

/// Like [`read_recovery_key`], for a request.
pub(crate) fn recovery_key_text(path: Option<&Path>) -> Result<Option<String>, ClientError> {
    Ok(path.map(read_recovery_key).transpose().map_err(ClientError::refused)?.map(|key| key.reveal()))
}
