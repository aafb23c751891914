//! Builds the library's client from the address of a bucket and a login.
//!
//! The library gets only the variables that are listed here. Without a key it would request credentials from the
//! cloud's metadata service, so only [`BucketLogin::MachineRole`] builds a client without one.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, AwsCredentialProvider};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::PaginatedListStore;
use object_store::multipart::MultipartStore;
use object_store::{ObjectStore, RetryConfig, StaticCredentialProvider};
use proto::admin::bucket::BucketLocation;
use proto::bucket::{BucketKind, BucketUrl};
use reqwest::Url;

use super::connector::Connector;
use super::encryption::Encryption;
use super::error::BucketError;
use super::s3_connector::S3Connector;
use crate::amazon;
use crate::client::Client;

/// Repetitions of a request after a temporary failure. The pauses grow from 0.1 s, and add up to a few seconds.
const MAX_RETRIES: usize = 6;
/// No request is repeated after this time.
const RETRY_TIMEOUT: Duration = Duration::from_secs(120);
/// Variables by which Amazon's services give a role to a pod or a task.
const AWS_ROLE_VARIABLES: [&str; 7] = [
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_ROLE_ARN",
    "AWS_ROLE_SESSION_NAME",
    "AWS_ENDPOINT_URL_STS",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
];
/// Variables by which Azure gives an identity to a pod or an app.
const AZURE_ROLE_VARIABLES: [&str; 5] = [
    "AZURE_CLIENT_ID",
    "AZURE_TENANT_ID",
    "AZURE_FEDERATED_TOKEN_FILE",
    "AZURE_AUTHORITY_HOST",
    "IDENTITY_ENDPOINT",
];
const GOOGLE_HOST: &str = "storage.googleapis.com";
const AZURE_HOST_SUFFIXES: [&str; 3] =
    [".blob.core.windows.net", ".blob.core.usgovcloudapi.net", ".blob.core.chinacloudapi.cn"];

pub(super) trait Store: ObjectStore + MultipartStore + PaginatedListStore {}

impl<T: ObjectStore + MultipartStore + PaginatedListStore> Store for T {}

/// Bucket and its server.
#[derive(Clone, Debug)]
pub struct BucketAddress {
    url: BucketUrl,
    server: Url,
    /// Region for which requests to S3 are signed.
    region: String,
    /// Whether requests name the bucket in the host.
    is_virtual_hosted: bool,
}

pub enum BucketLogin {
    /// S3: an access key. Azure: the name and the key of the storage account. Google: `secret` is the JSON key of a
    /// service account.
    Key { id: String, secret: String, session_token: Option<String> },
    /// Credentials that the cloud gives to this machine or pod.
    MachineRole,
}

impl BucketAddress {
    /// Without `endpoint`, the server is that of the cloud. Without `region`, S3's is that of the environment.
    ///
    /// # Errors
    /// [`BucketError::Settings`].
    fn new(url: BucketUrl, endpoint: Option<&str>, region: Option<&str>) -> Result<Self, BucketError> {
        if region.is_some() && url.kind() != BucketKind::S3 {
            return Err(BucketError::Settings("only s3:// has a region: leave out --bucket-region"));
        }
        let region = region.map(str::to_owned).or_else(|| variable("AWS_REGION"));
        let region =
            region.or_else(|| variable("AWS_DEFAULT_REGION")).unwrap_or_else(|| "us-east-1".to_owned());
        // The region becomes a part of host names.
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
        if !(1..=63).contains(&region.len()) || !region.bytes().all(is_allowed) {
            return Err(BucketError::Settings("the region of a bucket is a name such as eu-west-1"));
        }
        let server = match (endpoint, url.kind()) {
            (Some(endpoint), _) => endpoint.to_owned(),
            (None, BucketKind::S3) => amazon::endpoint("s3", &region),
            (None, BucketKind::Google) => format!("https://{GOOGLE_HOST}"),
            (None, BucketKind::Azure) => {
                return Err(BucketError::Settings(
                    "az:// needs --endpoint https://ACCOUNT.blob.core.windows.net",
                ));
            }
        };
        let is_valid = |server: &Url| {
            matches!(server.scheme(), "http" | "https")
                && (server.username(), server.password(), server.query(), server.fragment())
                    == ("", None, None, None)
        };
        let server = server.parse().ok().filter(is_valid).ok_or(BucketError::Settings(
            "the endpoint is a URL such as https://s3.example, without a login and without a query",
        ))?;
        Ok(Self { url, server, region, is_virtual_hosted: false })
    }

    /// # Errors
    /// [`BucketError::Settings`].
    pub fn of(location: &BucketLocation) -> Result<Self, BucketError> {
        let url =
            location.url.parse().map_err(|_| BucketError::Settings("the URL of the bucket is not valid"))?;
        let address = Self::new(url, location.endpoint.as_deref(), location.bucket_region.as_deref())?;
        if location.virtual_hosted
            && (address.url.kind() != BucketKind::S3 || address.server.domain().is_none())
        {
            return Err(BucketError::Settings(
                "--virtual-hosted needs s3://, and an endpoint with a host name",
            ));
        }
        Ok(Self { is_virtual_hosted: location.virtual_hosted, ..address })
    }

    pub fn url(&self) -> &BucketUrl {
        &self.url
    }

    pub fn server(&self) -> &Url {
        &self.server
    }

    fn endpoint(&self) -> String {
        let server = self.server.as_str().trim_end_matches('/');
        if self.is_virtual_hosted {
            server.replacen("://", &format!("://{}.", self.url.name()), 1)
        } else {
            server.to_owned()
        }
    }

    /// Returns whether the server may see the credentials of the machine's role. Those of Google and Azure are bearer
    /// tokens, with which it could do all that the machine may do. An S3 server never sees the secret key.
    fn may_use_role(&self) -> bool {
        let host = self.server.host_str().filter(|_| self.server.scheme() == "https").unwrap_or_default();
        match self.url.kind() {
            BucketKind::S3 => true,
            BucketKind::Google => host == GOOGLE_HOST,
            BucketKind::Azure => AZURE_HOST_SUFFIXES.iter().any(|suffix| host.ends_with(suffix)),
        }
    }
}

impl BucketLogin {
    /// Reads a key from the variables that the cloud's own commands use. Blocks.
    ///
    /// # Errors
    /// [`BucketError::Settings`] names the variables.
    pub fn from_environment(kind: BucketKind) -> Result<Self, BucketError> {
        let (key, advice) = match kind {
            BucketKind::S3 => (
                variable("AWS_ACCESS_KEY_ID").zip(variable("AWS_SECRET_ACCESS_KEY")),
                "the bucket needs a login: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give --machine-role",
            ),
            BucketKind::Google => (
                variable("GOOGLE_APPLICATION_CREDENTIALS")
                    .and_then(|path| Some((String::new(), std::fs::read_to_string(path).ok()?))),
                "the bucket needs a login: set GOOGLE_APPLICATION_CREDENTIALS to a readable file with the key of a \
                 service account, or give --machine-role",
            ),
            BucketKind::Azure => (
                variable("AZURE_STORAGE_ACCOUNT").zip(variable("AZURE_STORAGE_KEY")),
                "the bucket needs a login: set AZURE_STORAGE_ACCOUNT and AZURE_STORAGE_KEY, or give --machine-role",
            ),
        };
        let (id, secret) = key.ok_or(BucketError::Settings(advice))?;
        Ok(Self::Key { id, secret, session_token: variable("AWS_SESSION_TOKEN") })
    }
}

/// Builds a client. Sends no request. One for S3 sets `has_delete_markers` when a deletion leaves a marker.
pub(super) fn build(
    client: &Client,
    address: &BucketAddress,
    login: BucketLogin,
    has_delete_markers: Arc<AtomicBool>,
) -> Result<Arc<dyn Store>, BucketError> {
    match &login {
        BucketLogin::MachineRole if !address.may_use_role() => {
            return Err(BucketError::Settings(
                "the machine's role works only with the cloud's own servers: correct --endpoint, or use a key",
            ));
        }
        // These texts become parts of headers.
        BucketLogin::Key { id, session_token, .. }
            if !id
                .bytes()
                .chain(session_token.iter().flat_map(|token| token.bytes()))
                .all(|byte| byte.is_ascii_graphic()) =>
        {
            return Err(BucketError::Settings(
                "the login has spaces or other characters that no key has: correct it",
            ));
        }
        _ => {}
    }
    // The library's errors may quote the key, so they are not shown.
    let (store, advice) = match address.url.kind() {
        BucketKind::S3 => {
            (s3(client, address, login, has_delete_markers), "the login is no access key for S3: correct it")
        }
        BucketKind::Google => (
            google(client, address, login),
            "the secret for gs:// is the JSON file with the key of a service account: correct it",
        ),
        BucketKind::Azure => (
            azure(client, address, login),
            "the secret for az:// is a key of the storage account, in Base64: correct it",
        ),
    };
    store.ok_or(BucketError::Settings(advice))
}

fn s3(
    client: &Client,
    address: &BucketAddress,
    login: BucketLogin,
    has_delete_markers: Arc<AtomicBool>,
) -> Option<Arc<dyn Store>> {
    let builder = AmazonS3Builder::new()
        .with_bucket_name(address.url.name())
        .with_endpoint(address.endpoint())
        .with_virtual_hosted_style_request(address.is_virtual_hosted)
        .with_region(&address.region)
        // Not all servers with this API can delete several objects in one request.
        .with_disable_bulk_delete(true)
        .with_unsigned_payload(true)
        .with_retry(retries());
    let credentials: AwsCredentialProvider = match login {
        BucketLogin::Key { id: key_id, secret: secret_key, session_token: token } => {
            Arc::new(StaticCredentialProvider::new(AwsCredential { key_id, secret_key, token }))
        }
        BucketLogin::MachineRole => aws_role(client, &address.region)?,
    };
    let builder = builder.with_credentials(credentials.clone());
    let (inner, region) = (Connector::for_bucket(client), address.region.clone());
    let path = if address.is_virtual_hosted { "" } else { address.url.name() };
    let encryption = Arc::new(Encryption::new(&format!("{}/{path}", address.endpoint()))?);
    let connector = S3Connector { inner, credentials, region, encryption, has_delete_markers };
    Some(Arc::new(builder.with_http_connector(connector).build().ok()?))
}

/// Returns the source of the credentials that Amazon gives to this machine or pod. Sends no request.
pub(crate) fn aws_role(client: &Client, region: &str) -> Option<AwsCredentialProvider> {
    // The library offers them only with a bucket, which it does not contact.
    let role = AmazonS3Builder::new().with_bucket_name("unused").with_region(region).with_retry(retries());
    let role = role.with_http_connector(Connector::for_role(client).ok()?);
    let role = role.with_config(AmazonS3ConfigKey::StsEndpoint, amazon::endpoint("sts", region));
    let role = options(&AWS_ROLE_VARIABLES).fold(role, |role, (key, value)| role.with_config(key, value));
    let service = variable("AWS_EC2_METADATA_SERVICE_ENDPOINT");
    let role = service.iter().fold(role, |role, url| role.with_metadata_endpoint(url.trim_end_matches('/')));
    Some(role.build().ok()?.credentials().clone())
}

fn google(client: &Client, address: &BucketAddress, login: BucketLogin) -> Option<Arc<dyn Store>> {
    let builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(address.url.name())
        .with_base_url(&address.endpoint())
        .with_disable_bulk_delete(true)
        .with_retry(retries());
    let builder = match login {
        BucketLogin::Key { secret, .. } => builder.with_service_account_key(secret),
        BucketLogin::MachineRole => {
            let role = builder.clone().with_http_connector(Connector::for_role(client).ok()?);
            builder.with_credentials(role.build().ok()?.credentials().clone())
        }
    };
    Some(Arc::new(builder.with_http_connector(Connector::for_bucket(client)).build().ok()?))
}

fn azure(client: &Client, address: &BucketAddress, login: BucketLogin) -> Option<Arc<dyn Store>> {
    let builder = MicrosoftAzureBuilder::new()
        .with_container_name(address.url.name())
        .with_endpoint(address.endpoint())
        .with_retry(retries());
    let builder = match login {
        BucketLogin::Key { id, secret, .. } => builder.with_account(id).with_access_key(secret),
        BucketLogin::MachineRole => {
            let builder = builder.with_account(address.server.host_str()?.split('.').next()?);
            let role = builder.clone().with_http_connector(Connector::for_role(client).ok()?);
            let role =
                options(&AZURE_ROLE_VARIABLES).fold(role, |role, (key, value)| role.with_config(key, value));
            builder.with_credentials(role.build().ok()?.credentials().clone())
        }
    };
    Some(Arc::new(builder.with_http_connector(Connector::for_bucket(client)).build().ok()?))
}

fn retries() -> RetryConfig {
    RetryConfig { max_retries: MAX_RETRIES, retry_timeout: RETRY_TIMEOUT, ..RetryConfig::default() }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns those of the variables that are set, as options of the library.
fn options<Key: std::str::FromStr>(names: &'static [&str]) -> impl Iterator<Item = (Key, String)> {
    names.iter().filter_map(|name| Some((name.to_lowercase().parse().ok()?, variable(name)?)))
}

#[cfg(test)]
mod tests {
    use object_store::azure::AzureConfigKey;

    use super::*;

    fn address(
        url: &str,
        endpoint: Option<&str>,
        region: Option<&str>,
    ) -> Result<BucketAddress, BucketError> {
        BucketAddress::new(url.parse().expect("a URL"), endpoint, region)
    }

    #[test]
    fn the_library_knows_all_variables_of_roles() {
        assert!(
            AWS_ROLE_VARIABLES.iter().all(|name| name.to_lowercase().parse::<AmazonS3ConfigKey>().is_ok())
        );
        assert!(
            AZURE_ROLE_VARIABLES.iter().all(|name| name.to_lowercase().parse::<AzureConfigKey>().is_ok())
        );
    }

    #[test]
    fn a_region_chooses_amazons_server_and_no_other() {
        let server = address("s3://a", None, Some("eu-west-1")).expect("an address").endpoint();
        assert_eq!(server, "https://s3.eu-west-1.amazonaws.com");
        let server = address("s3://a", None, Some("cn-north-1")).expect("an address").endpoint();
        assert_eq!(server, "https://s3.cn-north-1.amazonaws.com.cn");
        for wrong in ["", "example.org/", "a@b"] {
            assert!(address("s3://a", None, Some(wrong)).is_err(), "{wrong}");
        }
        for wrong in
            ["s3.example:9000", "ftp://s3.example", "https://key:secret@s3.example", "https://a/?sig=1"]
        {
            assert!(address("s3://a", Some(wrong), None).is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_token_of_a_role_goes_only_to_its_cloud() {
        let may_use_role = |url, endpoint| address(url, endpoint, None).expect("an address").may_use_role();
        assert!(
            may_use_role("gs://a", None) && may_use_role("az://a", Some("https://b.blob.core.windows.net"))
        );
        assert!(!may_use_role("gs://a", Some("https://storage.example")));
        assert!(!may_use_role("az://a", Some("http://b.blob.core.windows.net")));
        assert!(!may_use_role("az://a", Some("https://b.blob.core.windows.net.example")));
    }
}
