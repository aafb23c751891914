//! HTTP client for the API of a node.

use std::io::Read;
use std::time::{Duration, Instant};

use proto::admin::ErrorBody;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use ureq::http::{Method, Request, Response, StatusCode};
use ureq::{Agent, Body, SendBody};

use crate::agent::{FIRST_RESPONSE_TIMEOUT, IDLE_TIMEOUT, REQUEST_TIMEOUT, agent, agent_by_cluster_key};
use crate::connection::Connection;
pub(crate) use crate::connection::ConnectionArgs;
use crate::credentials::Credentials;
pub(crate) use crate::error::ClientError;
use crate::error::{is_timeout, is_untrusted, reason};
use crate::progress::WaitIndicator;
use crate::server_url::ServerUrl;
use crate::trust_store;

/// Shortest limit that `--timeout` sets for later responses. A node needs 3 s to notice that there is no quorum.
const MIN_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest time until a server accepts or refuses a login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest time for one request with a streamed body.
const STREAM_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// Largest response body that is read, in bytes.
const MAX_RESPONSE_SIZE: u64 = 64 << 20;

/// Returns the time limit for responses after the first one. `given` is the value of `--timeout`.
fn request_timeout(given: Option<Duration>) -> Duration {
    given.map_or(REQUEST_TIMEOUT, |given| given.max(MIN_REQUEST_TIMEOUT))
}

/// Checks that the node responds, with any status. This short request detects a hanging node sooner than the command's
/// own request, whose time limit may be long.
fn check_node(agent: &Agent, url: &ServerUrl, timeout: Duration) -> Result<(), ureq::Error> {
    let request = agent.get(format!("{url}/healthz")).config().timeout_global(Some(timeout));
    let mut response = request.build().call()?;
    // The connection can be used again only after the response was read.
    let _ = response.body_mut().with_config().limit(1024).read_to_vec();
    Ok(())
}

/// Returns an HTTP client to which the node at `url` has responded, or why it has not.
fn trusting_agent(
    connection: &Connection,
    url: &ServerUrl,
    timeout: Duration,
) -> Result<Result<Agent, ureq::Error>, ClientError> {
    let check = |agent| check_node(&agent, url, timeout).map(|()| agent);
    let mut checked = check(agent(connection.ca_file.as_deref())?);
    // As for docker, the file of `shoal trust` adds to the other authorities.
    if checked.as_ref().is_err_and(is_untrusted)
        && let Some(file) = trust_store::find(url)
    {
        checked = check(agent(Some(&file))?);
    }
    if checked.as_ref().is_err_and(is_untrusted)
        && let Some(agent) = connection.cluster_key.as_ref().and_then(|key| agent_by_cluster_key(url, key))
    {
        checked = check(agent);
    }
    Ok(checked)
}

/// A connection to one node with the user's credentials.
pub(crate) struct Client {
    agent: Agent,
    url: ServerUrl,
    credentials: Credentials,
    shows_progress: bool,
    /// Longest time for a GET request whose response is not streamed.
    timeout: Duration,
}

impl Client {
    /// Connects to the first node that responds.
    pub(crate) fn new(access: &ConnectionArgs) -> Result<Self, ClientError> {
        Self::first_response(&Connection::new(access)?, true, access.timeout)
    }

    pub(crate) fn connect(connection: &Connection) -> Result<Self, ClientError> {
        Self::first_response(connection, true, None)
    }

    /// Like [`Self::new`], but never shows a progress line.
    pub(crate) fn silent(access: &ConnectionArgs) -> Result<Self, ClientError> {
        Self::first_response(&Connection::new(access)?, false, None)
    }

    fn first_response(
        connection: &Connection,
        shows_progress: bool,
        timeout: Option<Duration>,
    ) -> Result<Self, ClientError> {
        let mut problems = Vec::new();
        for url in &connection.urls {
            let _waiting = shows_progress.then(|| WaitIndicator::start(url.as_str()));
            match trusting_agent(connection, url, timeout.unwrap_or(FIRST_RESPONSE_TIMEOUT))? {
                Ok(agent) => {
                    let credentials = Credentials::new(connection);
                    let (url, timeout) = (url.clone(), request_timeout(timeout));
                    return Ok(Self { agent, url, credentials, shows_progress, timeout });
                }
                Err(error) => problems.push((url, error)),
            }
        }
        if connection.urls.len() == 1
            && let Some((url, source)) = problems.pop()
        {
            return Err(ClientError::Unreachable { url: url.to_string(), source: Box::new(source) });
        }
        let problems = problems.iter().map(|(url, error)| format!("{url}: {}", reason(error)));
        Err(ClientError::AllUnreachable(problems.collect()))
    }

    /// Hides the progress line. Use this for requests whose response the server delays on purpose.
    pub(crate) fn without_progress(self) -> Self {
        Self { shows_progress: false, ..self }
    }

    pub(crate) fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        self.send(Method::GET, path, SendBody::none(), self.timeout)
    }

    /// Like [`Self::get`]. The inner error is one that may pass, as while the cluster elects a leader.
    pub(crate) fn get_if_available<T: DeserializeOwned>(
        &self,
        path: &str,
    ) -> Result<Result<T, ClientError>, ClientError> {
        let response = match self.exchange(Method::GET, path, SendBody::none(), self.timeout) {
            Ok(response) => response,
            Err(error) => return Ok(Err(error)),
        };
        let may_pass = response.status().is_server_error();
        match self.check_status(response).and_then(|response| self.parse(response)) {
            Err(error) if !may_pass && !error.is_unreachable() => Err(error),
            result => Ok(result),
        }
    }

    /// Sends `document` to `path` as JSON.
    pub(crate) fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        document: &impl Serialize,
    ) -> Result<T, ClientError> {
        let body = SendBody::from_json(document).map_err(|source| self.unreachable(source))?;
        self.send(Method::POST, path, body, REQUEST_TIMEOUT)
    }

    /// Like [`Self::post`]. `None`: the status is 404.
    pub(crate) fn post_if_found<T: DeserializeOwned>(
        &self,
        path: &str,
        document: &impl Serialize,
    ) -> Result<Option<T>, ClientError> {
        let body = SendBody::from_json(document).map_err(|source| self.unreachable(source))?;
        let _waiting = self.show_waiting();
        let response = self.exchange(Method::POST, path, body, REQUEST_TIMEOUT)?;
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        self.parse(self.check_status(response)?).map(Some)
    }

    /// Like [`Self::post`], for one request that may take as long as [`STREAM_TIMEOUT`].
    pub(crate) fn post_slow<T: DeserializeOwned>(
        &self,
        path: &str,
        document: &impl Serialize,
    ) -> Result<T, ClientError> {
        let body = SendBody::from_json(document).map_err(|source| self.unreachable(source))?;
        self.send(Method::POST, path, body, STREAM_TIMEOUT)
    }

    /// Like [`Self::post`], for work that may take as long as [`STREAM_TIMEOUT`]. Repeats the request after each
    /// [`REQUEST_TIMEOUT`], so the node must continue where the last request ended.
    pub(crate) fn post_until_done<T: DeserializeOwned>(
        &self,
        path: &str,
        document: &impl Serialize,
    ) -> Result<T, ClientError> {
        let (start, mut is_repeated) = (Instant::now(), false);
        loop {
            match self.post(path, document) {
                Err(ClientError::Unreachable { source, .. })
                    if is_timeout(&source) && start.elapsed() < STREAM_TIMEOUT =>
                {
                    let _waiting = self.show_waiting();
                    check_node(&self.agent, &self.url, FIRST_RESPONSE_TIMEOUT)
                        .map_err(|source| self.unreachable(source))?;
                    is_repeated = true;
                }
                // The earlier attempt may have succeeded, and another client may have changed the result since.
                Err(ClientError::Refused { message, .. }) if is_repeated => {
                    return Err(ClientError::refused(format!(
                        "{message}; an earlier attempt timed out and may have succeeded: check the result"
                    )));
                }
                done => return done,
            }
        }
    }

    /// Sends `bytes` to `path`. This may take as long as [`STREAM_TIMEOUT`].
    pub(crate) fn put<T: DeserializeOwned>(&self, path: &str, mut body: impl Read) -> Result<T, ClientError> {
        self.send(Method::PUT, path, SendBody::from_reader(&mut body), STREAM_TIMEOUT)
    }

    pub(crate) fn delete<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        self.send(Method::DELETE, path, SendBody::none(), REQUEST_TIMEOUT)
    }

    /// Deletes many items with one request, and waits for the report as long as [`STREAM_TIMEOUT`].
    pub(crate) fn delete_many<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        self.send(Method::DELETE, path, SendBody::none(), STREAM_TIMEOUT)
    }

    /// Reads the response from `path` as a stream.
    pub(crate) fn stream(&self, path: &str) -> Result<impl Read + use<>, ClientError> {
        let response = self.request(Method::GET, path, SendBody::none(), STREAM_TIMEOUT)?;
        Ok(response.into_body().into_reader())
    }

    /// Requests `/v2/`, which needs a login, but no permissions.
    pub(crate) fn test_login(&self) -> Result<Response<Body>, ClientError> {
        let _waiting = self.show_waiting();
        let request =
            self.agent.get(format!("{}/v2/", self.url)).header("authorization", self.credentials.header());
        let request = request.config().timeout_global(Some(LOGIN_TIMEOUT)).build();
        request.call().map_err(|source| self.unreachable(source))
    }

    /// Gets a document that needs no login, or posts `form`. Returns the body whatever the status is, or null if it is no
    /// JSON.
    pub(crate) fn without_login(&self, path: &str, form: Option<&str>) -> Result<Value, ClientError> {
        let url = format!("{}{path}", self.url);
        let response = match form {
            Some(form) => self.agent.post(url).content_type("application/x-www-form-urlencoded").send(form),
            None => self.agent.get(url).call(),
        };
        let body = self.read_body(response.map_err(|source| self.unreachable(source))?)?;
        Ok(serde_json::from_slice(&body).unwrap_or_default())
    }

    /// Sends a request to the registry API. `target` is the path with the query. The caller checks the status of the
    /// response.
    pub(crate) fn registry_request(
        &self,
        method: &Method,
        target: &str,
        headers: &[(&str, &str)],
        body: SendBody<'_>,
    ) -> Result<Response<Body>, ClientError> {
        let request = Request::builder().method(method).uri(format!("{}{target}", self.url));
        let request = request.header("authorization", self.credentials.header());
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let request = request.body(body).map_err(|error| self.unexpected_response(error.to_string()))?;
        let request = self.agent.configure_request(request).timeout_global(Some(STREAM_TIMEOUT));
        let request =
            request.timeout_per_read(Some(IDLE_TIMEOUT)).timeout_per_write(Some(IDLE_TIMEOUT)).build();
        self.agent.run(request).map_err(|source| self.unreachable(source))
    }

    /// Shows a progress line until the result is dropped.
    fn show_waiting(&self) -> Option<WaitIndicator> {
        self.shows_progress.then(|| WaitIndicator::start(self.url.as_str()))
    }

    pub(crate) fn url(&self) -> &ServerUrl {
        &self.url
    }

    /// Sends a request to the admin API, and parses the response.
    fn send<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: SendBody<'_>,
        timeout: Duration,
    ) -> Result<T, ClientError> {
        let _waiting = self.show_waiting();
        self.parse(self.request(method, path, body, timeout)?)
    }

    fn parse<T: DeserializeOwned>(&self, response: Response<Body>) -> Result<T, ClientError> {
        serde_json::from_slice(&self.read_body(response)?)
            .map_err(|error| self.unexpected_response(error.to_string()))
    }

    /// Sends a request to the admin API. Returns an error if the status of the response is not a success.
    fn request(
        &self,
        method: Method,
        path: &str,
        body: SendBody<'_>,
        timeout: Duration,
    ) -> Result<Response<Body>, ClientError> {
        self.check_status(self.exchange(method, path, body, timeout)?)
    }

    fn exchange(
        &self,
        method: Method,
        path: &str,
        body: SendBody<'_>,
        timeout: Duration,
    ) -> Result<Response<Body>, ClientError> {
        let request = Request::builder()
            .method(method)
            .uri(format!("{}/api/v1/{path}", self.url))
            .header("authorization", self.credentials.header())
            .header("content-type", "application/json");
        let request = request.body(body).map_err(|error| self.unexpected_response(error.to_string()))?;
        let request = self.agent.configure_request(request).timeout_global(Some(timeout)).build();
        self.agent.run(request).map_err(|source| self.unreachable(source))
    }

    fn check_status(&self, response: Response<Body>) -> Result<Response<Body>, ClientError> {
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        Err(match serde_json::from_slice::<ErrorBody>(&self.read_body(response)?) {
            Ok(ErrorBody { message }) => ClientError::Refused { message, status: Some(status), cause: None },
            Err(_) if status == StatusCode::UNAUTHORIZED => ClientError::refused("user or password is wrong"),
            Err(_) => self.unexpected_response(format!("HTTP {status}")),
        })
    }

    fn read_body(&self, response: Response<Body>) -> Result<Vec<u8>, ClientError> {
        let body = response.into_body().into_with_config().limit(MAX_RESPONSE_SIZE).read_to_vec();
        body.map_err(|source| self.unreachable(source))
    }

    pub(crate) fn unexpected_response(&self, problem: impl Into<String>) -> ClientError {
        ClientError::UnexpectedResponse { url: self.url.to_string(), problem: problem.into() }
    }

    pub(crate) fn unreachable(&self, source: ureq::Error) -> ClientError {
        ClientError::Unreachable { url: self.url.to_string(), source: Box::new(source) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_timeout_leaves_a_node_without_a_quorum_the_time_to_say_so() {
        let seconds = Duration::from_secs;
        assert_eq!(request_timeout(Some(seconds(1))), MIN_REQUEST_TIMEOUT);
        assert_eq!(request_timeout(Some(seconds(20))), seconds(20));
        assert_eq!(request_timeout(None), REQUEST_TIMEOUT);
    }
}
