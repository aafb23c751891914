//! Driver of the OCI API.

use std::ops::Range;

use tests::console::sign_in_token;
use tests::content::sha256;
use tests::http::{Client, Request};
use tests::raw::HttpResponse;
use tests::registry::with_query;

use super::transfer::Transfer;
use super::{ACCOUNT, HOME_REGION, Session, accepted, elements, region, repository_list, tag_list};
use crate::model::content::{Content, Manifest};
use crate::model::model::{Answer, Outcome, Refusal};
use crate::model::step::{Api, Operation, Repo};

pub(super) fn call(session: &Session, content: &Content, operation: Operation, api: Api) -> Outcome {
    let open = |repo, actions| {
        let repository = Oci::new(session, content, repo);
        match api {
            Api::OciToken | Api::OciHeadFirst => repository.with_token(actions),
            Api::OciSignIn => {
                let token =
                    sign_in_token(&Client::anonymous(&session.host), &super::console::sign_in(session)?);
                Ok(repository.with_client(Client::basic(&session.host, &session.login.name, &token)))
            }
            _ => Ok(repository),
        }
    };
    match operation {
        // The third pull with one token gets the responses that the node has kept.
        Operation::Pull(repo @ (Repo::Team | Repo::Prod), ..) if api == Api::OciToken => {
            let oci = open(repo, "pull")?;
            (0..2).try_for_each(|_| oci.transfer(content, operation).map(drop))?;
            oci.transfer(content, operation)
        }
        Operation::Pull(repo, ..) => open(repo, "pull")?.transfer(content, operation),
        Operation::Push(repo, tag, image) if api == Api::OciHeadFirst => {
            let (oci, manifest) = (open(repo, "pull,push")?, content.image(image));
            let mut missing =
                manifest.platforms.iter().filter(|platform| oci.digest(&platform.digest).is_err());
            missing.try_for_each(|platform| oci.push(platform, None))?;
            manifest.blobs.iter().try_for_each(|blob| oci.put_blob(blob))?;
            oci.put_manifest(manifest, Some(tag.name())).map(|()| Answer::Done)
        }
        Operation::Push(repo, _, image) if api == Api::OciBackfill => {
            Oci { first_pushed_ms: Some(1 + image as u64), ..open(repo, "pull,push")? }
                .transfer(content, operation)
        }
        Operation::Push(repo, ..) | Operation::Retag(repo, ..) | Operation::Sign(repo, _) => {
            open(repo, "pull,push")?.transfer(content, operation)
        }
        Operation::Delete(repo, reference) => {
            let oci = open(repo, "delete")?;
            oci.send(&oci.request("DELETE", "manifests", content.reference(reference))).map(|_| Answer::Done)
        }
        Operation::ListTags(repo) => open(repo, "pull")?.tags(),
        Operation::ListRepositories => {
            let list = accepted(session.send(|| session.client().get("/v2/_catalog").send()))?.json();
            Ok(repository_list(content, &Vec::from_iter(elements(&list["repositories"]))))
        }
        _ => unreachable!("the OCI API does not offer {operation:?}"),
    }
}

pub(crate) struct Oci<'a> {
    session: &'a Session,
    client: Client,
    repository: String,
    /// Host name that selects another registry than the default one.
    registry_host: Option<String>,
    first_pushed_ms: Option<u64>,
}

impl<'a> Oci<'a> {
    pub(crate) fn new(session: &'a Session, content: &Content, repo: Repo) -> Self {
        Self::named(session, content.repository(repo)).in_region(region(repo))
    }

    pub(crate) fn named(session: &'a Session, repository: String) -> Self {
        Self { session, client: session.client(), repository, registry_host: None, first_pushed_ms: None }
    }

    pub(crate) fn in_region(self, region: &str) -> Self {
        let registry_host =
            (region != HOME_REGION).then(|| format!("{ACCOUNT}.dkr.ecr.{region}.registry.example"));
        let client = self.session.client();
        Self { registry_host, ..self }.with_client(client)
    }

    fn with_client(mut self, client: Client) -> Self {
        self.client =
            self.registry_host.as_ref().map_or(client.clone(), |host| client.with_host_header(host));
        self
    }

    fn with_token(self, actions: &str) -> Result<Self, Refusal> {
        let target = format!("/token?service=shoal&scope=repository:{}:{actions}", self.repository);
        let issued = self.send(&self.client.get(target))?.json();
        let client = Client::bearer(self.client.host(), issued["token"].as_str().unwrap_or_default());
        Ok(self.with_client(client))
    }

    pub(crate) fn tags(&self) -> Outcome {
        tag_list(elements(&self.send(&self.request("GET", "tags", "list"))?.json()["tags"]))
    }

    pub(crate) fn has_referrer(&self, subject: &Manifest, referrer: &Manifest) -> Result<bool, Refusal> {
        let list = self.send(&self.request("GET", "referrers", &subject.digest))?.json();
        Ok(elements(&list["manifests"]).any(|entry| entry["digest"] == referrer.digest))
    }

    fn request(&self, method: &str, noun: &str, name: &str) -> Request<'_> {
        self.client.request(method, format!("/v2/{}/{noun}/{name}", self.repository))
    }

    fn send(&self, request: &Request<'_>) -> Result<HttpResponse, Refusal> {
        accepted(self.session.send(|| request.send()))
    }
}

impl Transfer for Oci<'_> {
    fn digest(&self, reference: &str) -> Result<String, Refusal> {
        match self.send(&self.request("HEAD", "manifests", reference)) {
            Ok(response) => Ok(response.header("docker-content-digest").unwrap_or_default().to_owned()),
            // The response has no text that tells a gate from a missing right.
            Err(Refusal::Denied) => {
                self.manifest(reference).and(Err(Refusal::Other("HEAD is denied, but GET is not".to_owned())))
            }
            Err(refusal) => Err(refusal),
        }
    }

    fn manifest(&self, reference: &str) -> Result<Vec<u8>, Refusal> {
        Ok(self.send(&self.request("GET", "manifests", reference))?.body)
    }

    fn blob(&self, digest: &str, range: Option<Range<usize>>) -> Result<Vec<u8>, Refusal> {
        let response = self.send(&with_range(self.request("GET", "blobs", digest), range.clone()))?;
        // A layer for which a cache has no room passes through whole. The model knows when that may happen.
        if range.is_some() && response.status == 200 && sha256(&response.body) == digest {
            return Err(Refusal::Quota);
        }
        Ok(response.body)
    }

    fn put_blob(&self, bytes: &[u8]) -> Result<(), Refusal> {
        let digest = sha256(bytes);
        if self.send(&self.request("HEAD", "blobs", &digest)).is_ok() {
            return Ok(());
        }
        let upload = self.send(&self.request("POST", "blobs", "uploads/"))?.location();
        self.send(&self.client.put(with_query(&upload, &format!("digest={digest}"))).body(bytes)).map(drop)
    }

    fn put_manifest(&self, manifest: &Manifest, tag: Option<&str>) -> Result<(), Refusal> {
        let mut request = self.request("PUT", "manifests", tag.unwrap_or(&manifest.digest));
        if let Some(time_ms) = self.first_pushed_ms {
            request = request.header("shoal-first-pushed", time_ms.to_string());
        }
        self.send(&request.header("content-type", manifest.media_type).body(&*manifest.bytes)).map(drop)
    }
}

pub(super) fn with_range(request: Request<'_>, range: Option<Range<usize>>) -> Request<'_> {
    match range {
        Some(range) => request.header("range", format!("bytes={}-{}", range.start, range.end - 1)),
        None => request,
    }
}
