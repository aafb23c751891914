//! A request of a browser: which registry it means, who sends it, and how its page calls the admin API.

use std::ops::Deref;
use std::sync::Arc;

use ::console::commands::RegistryAddress;
use ::console::frame::{Frame, Section};
use ::console::link::link;
use ::console::text::DisplayTime;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method};
use cluster_core::access::Caller;
use node_core::api::observe::record_user;
use node_core::auth::{AuthError, ROOT_USER};
use node_core::http::forwarded::is_https;
use node_core::http::registry_host::{Hosts, RequestOrigin, request_host};
use node_core::http::server::RequestContext;
use node_core::telemetry::log::now_ms;
use proto::admin::Status;
use proto::identity::{AccountId, RegistryId};

use super::form::{Parameters, is_same_origin};
use super::session::{Cookie, Session};
use super::usage_cache::UsageCache;
use crate::api::admin::recent::RecentResult;
use crate::api::admin::status;
use crate::api::admin::{AdminError, AdminRequest, AdminResult, AdminState};

/// State that all pages share.
pub(crate) struct ConsoleState {
    pub(super) admin: Arc<AdminState>,
    hosts: Hosts,
    status: RecentResult<Arc<Status>>,
    pub(super) usage: UsageCache,
}

impl ConsoleState {
    pub(crate) fn new(admin: Arc<AdminState>, hosts: Hosts) -> Self {
        Self { admin, hosts, status: RecentResult::default(), usage: UsageCache::default() }
    }
}

/// A browser, before its session is known.
pub(super) struct Visitor {
    pub(super) state: Arc<ConsoleState>,
    pub(super) connection: RequestContext,
    pub(super) query: Parameters,
    /// The registry that the parameter `registry` names, or else the one that the host name selects.
    pub(super) registry: RegistryId,
    /// Address of that registry, for commands.
    pub(super) address: RegistryAddress,
    pub(super) cookie: Cookie,
    /// Host in the address of the page.
    host: String,
}

impl Visitor {
    /// Returns `None` if the request names no valid host.
    pub(super) fn new(state: Arc<ConsoleState>, parts: &Parts) -> Option<Self> {
        let connection = parts.extensions.get::<RequestContext>()?.clone();
        let host = request_host(parts)?.to_owned();
        let query = Parameters::parse(parts.uri.query().unwrap_or_default().as_bytes());
        let default = &state.admin.access_settings.default_registry;
        let named = query.get("registry").parse().ok().or_else(|| state.hosts.registry(&host));
        let registry = named.unwrap_or_else(|| default.clone());
        let is_https = is_https(connection.tls, &parts.headers);
        let origin = RequestOrigin { host: &host, tls: is_https };
        let address = RegistryAddress::new(&state.hosts.url_of(&registry, default, origin));
        let cookie = Cookie::new(state.admin.cluster_id, is_https);
        Some(Self { state, connection, query, registry, address, cookie, host })
    }

    /// Returns the request of the signed-in user. `None`: there is no valid session.
    pub(super) async fn sign_in_with_cookie(self, headers: &HeaderMap) -> AdminResult<Option<PageRequest>> {
        let Some(token) = self.cookie.read(headers).map(str::to_owned) else { return Ok(None) };
        let admin = &self.state.admin;
        let verified =
            admin.authenticator.tokens.verify_console_session(&admin.metadata.read_local()?, &token);
        let details = match verified {
            Ok(details) => details,
            Err(AuthError::Unavailable(error)) => return Err(error.into()),
            Err(_) => return Ok(None),
        };
        record_user(&details.identity.caller);
        let notice = if admin.is_cut_off().await { Some(self.age_notice()?) } else { None };
        Ok(Some(PageRequest { visitor: self, session: Session { token, details }, notice }))
    }

    /// Says how old the data of this node is.
    fn age_notice(&self) -> AdminResult<String> {
        let age = DisplayTime::new(self.state.admin.metadata.applied_log_time()?, now_ms()).age;
        Ok(format!("This node has no contact to a majority of the voters. It shows what it knew {age}."))
    }

    /// Whether a page of this console sent the form in a request with these headers.
    pub(super) fn sent_own_form(&self, headers: &HeaderMap) -> bool {
        let public = self.state.hosts.public_url.as_ref().map(|url| url.host());
        let hosts: Vec<&str> = public.into_iter().chain([self.host.as_str()]).collect();
        is_same_origin(headers, &hosts)
    }
}

/// Request of a signed-in user.
pub(super) struct PageRequest {
    visitor: Visitor,
    pub(super) session: Session,
    /// Warning that the data may be old.
    notice: Option<String>,
}

impl Deref for PageRequest {
    type Target = Visitor;

    fn deref(&self) -> &Visitor {
        &self.visitor
    }
}

impl PageRequest {
    /// Returns the request with which the page calls a handler of the admin API for its user. `path` is that of the
    /// handler's route. Empty parameters are left out.
    pub(super) fn get(&self, path: &str, parameters: &[(&str, &str)]) -> AdminResult<AdminRequest> {
        self.admin_request(Method::GET, &link(path, parameters))
    }

    pub(super) fn admin_request(&self, method: Method, path: &str) -> AdminResult<AdminRequest> {
        let (admin, user) = (self.state.admin.clone(), self.session.identity().clone());
        AdminRequest::of_console(admin, self.connection.clone(), user, (method, path))
    }

    /// Returns the status of the cluster. `None`: the user may not see it.
    pub(super) async fn cluster_status(&self) -> AdminResult<Option<Arc<Status>>> {
        if !self.may_run("shoal:ReadMetrics", self.cluster())? {
            return Ok(None);
        }
        let fresh = async { Ok(Arc::new(status::show(self.get("/api/v1/status", &[])?).await?.0)) };
        self.state.status.get(fresh).await.map(Some)
    }

    pub(super) fn frame(&self, section: Section) -> Frame {
        let default = &self.state.admin.access_settings.default_registry;
        let is_default = self.registry == *default && self.query.get("registry").is_empty();
        Frame {
            user: Some(login_name(&self.session.identity().caller, &self.registry.account)),
            form_token: self.session.form_token(),
            section,
            closed_sections: self.closed_sections(),
            search: String::new(),
            // Also set if the host name selects the registry: else the page's `shoal` commands would change the default
            // registry.
            registry: if is_default { String::new() } else { self.registry.to_string() },
            notice: self.notice.clone(),
            is_edge: self.is_at_edge(),
        }
    }

    /// Returns the frame of a page that shows `status`. This status can be the first sign of a lost quorum.
    pub(super) fn frame_with_status(&self, section: Section, status: Option<&Status>) -> AdminResult<Frame> {
        let mut frame = self.frame(section);
        if frame.notice.is_none() && status.is_some_and(|status| !status.quorum) {
            frame.notice = Some(self.age_notice()?);
        }
        Ok(frame)
    }

    /// Fails unless a page of this session sent the form.
    pub(super) fn check_form(&self, headers: &HeaderMap, form: &Parameters) -> AdminResult<()> {
        if self.sent_own_form(headers) && form.get("token") == self.session.form_token() {
            return Ok(());
        }
        Err(AdminError::Invalid("the form is not from this session: open the page again".to_owned()))
    }
}

/// Returns the name with which the caller logs in to a registry of the account `default`. For a user of another
/// account, that is `account/name`.
fn login_name(caller: &Caller, default: &AccountId) -> String {
    let name = match caller {
        Caller::User(_, name) => name.name().to_owned(),
        Caller::Root(_) => ROOT_USER.to_owned(),
        other => return other.to_string(),
    };
    match caller.account() {
        Some(account) if account != default => format!("{account}/{name}"),
        _ => name,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_see_the_name_with_which_they_log_in() {
        let account = |text: &str| text.parse::<AccountId>().expect("an account");
        let (own, other) = (account("000000000001"), account("000000000002"));
        let user = |account: &AccountId| Caller::User(account.clone(), "dev/alice".parse().expect("a name"));
        assert_eq!(login_name(&user(&own), &own), "alice");
        assert_eq!(login_name(&user(&other), &own), "000000000002/alice");
        assert_eq!(login_name(&Caller::Root(own.clone()), &own), "root");
    }
}
