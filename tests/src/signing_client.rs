//! A client of the ECR API that signs its requests with an access key, like the AWS SDKs.

use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto::digest::{Algorithm, Digest};
use proto::ecr::{Exception, Model, Operation, Service};
use proto::sigv4::{Request, Signer};
use serde_json::{Value, json};

use crate::cluster::CLUSTER_TIMEOUT;
use crate::http::Client;
use crate::raw::HttpResponse;
use crate::wait::wait_for;

/// Default region of a cluster.
const REGION: &str = "local";

/// Names and values of headers.
pub type Headers = Vec<(String, String)>;

/// Client with an access key.
#[derive(Clone, Debug)]
pub struct SigningClient {
    signer: Signer,
    service: Service,
    clock_ahead: Duration,
}

impl SigningClient {
    /// `key` is the output of `shoal access-key create --output json`. Temporary credentials also have a `token`.
    pub fn new(key: &Value) -> Self {
        let text = |name: &str| key[name].as_str().unwrap_or_default();
        Self {
            signer: Signer {
                key_id: text("id").parse().expect("an id"),
                secret: text("secret").parse().expect("a secret"),
                token: key["token"].as_str().map(|token| token.parse().expect("a token")),
                region: REGION.parse().expect("a region"),
                service: Service::Ecr.as_str().parse().expect("a service"),
            },
            service: Service::Ecr,
            clock_ahead: Duration::ZERO,
        }
    }

    /// Returns this client for another region.
    #[must_use]
    pub fn in_region(mut self, region: &str) -> Self {
        self.signer.region = region.parse().expect("a region");
        self
    }

    /// Returns this client for nodes whose clocks were [set](crate::clock::set) ahead.
    #[must_use]
    pub fn with_clock_ahead(self, clock_ahead: Duration) -> Self {
        Self { clock_ahead, ..self }
    }

    /// Returns this client for the API of public registries.
    #[must_use]
    pub fn for_public_registries(mut self) -> Self {
        self.service = Service::EcrPublic;
        self.signer.service = self.service.as_str().parse().expect("a service");
        self
    }

    /// Calls an operation of the ECR API on the node at `host`. Repeats the call after a response with 500, as the SDKs
    /// do: on a busy machine, a cluster may be without a leader for some seconds. Panics if the response is an error
    /// that the operation cannot return by Amazon's model.
    pub fn call(&self, host: &str, operation: &str, input: &Value) -> HttpResponse {
        let body = input.to_string();
        let answer = wait_for("a response other than 500", CLUSTER_TIMEOUT, || {
            let answer = self.call_with(host, operation, body.as_bytes(), |_| {});
            if answer.status == 500 { Err(answer.text()) } else { Ok(answer) }
        });
        let document: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        let exception = document["__type"].as_str().and_then(Exception::from_wire);
        let operation = Operation::from_target(&format!("{}.{operation}", self.service.target_prefix()));
        if let (Some(operation), Some(exception)) = (operation, exception) {
            assert!(Model::allows(operation, exception), "{operation} cannot return {exception}");
        }
        answer
    }

    /// Like [`Self::call`], but `change` can modify the headers after they were signed.
    pub fn call_with(
        &self,
        host: &str,
        operation: &str,
        body: &[u8],
        change: impl FnOnce(&mut Headers),
    ) -> HttpResponse {
        let target = format!("{}.{operation}", self.service.target_prefix());
        self.post(host, ("application/x-amz-json-1.1", Some(target)), body, change)
    }

    /// Calls STS with this form.
    pub fn call_sts(&self, host: &str, form: &str) -> HttpResponse {
        let signer = Signer { service: "sts".parse().expect("a service"), ..self.signer.clone() };
        let (client, body) = (Self { signer, ..self.clone() }, format!("Version=2011-06-15&{form}"));
        client.post(host, ("application/x-www-form-urlencoded", None), body.as_bytes(), |_| {})
    }

    /// Returns a client with temporary credentials of the same principal.
    pub fn session(&self, host: &str) -> Self {
        Self::new(&self.session_key(host))
    }

    /// Returns temporary credentials of the same principal, as [`Self::new`] takes them.
    pub fn session_key(&self, host: &str) -> Value {
        let xml = self.call_sts(host, "Action=GetSessionToken").assert_status(200).text();
        let [id, secret, token] = ["AccessKeyId", "SecretAccessKey", "SessionToken"]
            .map(|name| xml.split(&format!("<{name}>")).nth(1).and_then(|rest| rest.split('<').next()));
        json!({"id": id, "secret": secret, "token": token})
    }

    fn post(
        &self,
        host: &str,
        (media_type, target): (&str, Option<String>),
        body: &[u8],
        change: impl FnOnce(&mut Headers),
    ) -> HttpResponse {
        let mut sent: Headers = vec![("content-type".into(), media_type.into())];
        sent.extend(target.map(|target| ("x-amz-target".into(), target)));
        let mut headers: Vec<_> =
            sent.iter().map(|(name, value)| (name.as_str(), value.as_bytes())).collect();
        headers.insert(1, ("host", host.as_bytes()));
        let request = Request { method: "POST", path: "/", query: "", headers: &headers };
        let digest = Digest::of(Algorithm::Sha256, body);
        let now = SystemTime::now() + self.clock_ahead;
        let added = self.signer.sign(&request, &digest, now.into()).expect("signed");
        sent.extend(added.into_iter().map(|(name, value)| (name.to_owned(), value)));
        change(&mut sent);
        let client = Client::anonymous(host);
        let mut post = client.post("/").body(body);
        for (name, value) in &sent {
            post = post.header(name, value);
        }
        post.send()
    }

    /// Returns the password for `docker login --username AWS`.
    pub fn password(&self, host: &str) -> String {
        let answer = self.call(host, "GetAuthorizationToken", &serde_json::json!({}));
        assert_eq!(answer.status, 200, "{}", String::from_utf8_lossy(&answer.body));
        let answer: Value = serde_json::from_slice(&answer.body).expect("a document");
        let token = answer["authorizationData"][0]["authorizationToken"].as_str().expect("a token");
        let pair = String::from_utf8(STANDARD.decode(token).expect("base64")).expect("text");
        pair.strip_prefix("AWS:").expect("the user AWS").to_owned()
    }
}

/// Returns the status and the `__type` of an error response.
pub fn error_type(answer: &HttpResponse) -> String {
    let document: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    format!("{} {}", answer.status, document["__type"].as_str().unwrap_or_default())
}
