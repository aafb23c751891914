//! A request of a browser: which registry it means, who sends it, and what that user may do.

use super::reply;
use axum::response::Response;
use cluster_core::key::RepositoryId;
use control::access::sessions;
use control::nodes::status;
use control::recent::RecentResult;
use control::{Control, Freshness};
use control::{Error, Result};
use node_core::auth::actor::{Actor, PolicyAction};
use proto::name::RepositoryName;
use std::ops::Deref;
use std::sync::Arc;

use ::console::commands::RegistryAddress;
use ::console::frame::{Frame, Section};
use ::console::text::DisplayTime;
use axum::http::HeaderMap;
use axum::http::request::Parts;
use cluster_core::access::{Action, Caller, Resource};
use node_core::api::observe::record_user;
use node_core::auth::ROOT_USER;
use node_core::http::forwarded::is_https;
use node_core::http::registry_host::{Hosts, RequestOrigin, request_host};
use node_core::http::server::RequestContext;
use node_core::telemetry::log::now_ms;
use proto::admin::Status;
use proto::identity::{AccountId, RegistryId};

use super::form::{Parameters, is_same_origin};
use super::session::{Cookie, Session};
use super::usage_cache::UsageCache;

/// State that all pages share.
pub(crate) struct ConsoleState {
    pub(super) control: Control,
    hosts: Hosts,
    status: RecentResult<Arc<Status>>,
    pub(super) usage: UsageCache,
}

impl ConsoleState {
    pub(crate) fn new(control: Control, hosts: Hosts) -> Self {
        let control = control.with_freshness(Freshness::BestAvailable);
        Self { control, hosts, status: RecentResult::default(), usage: UsageCache::default() }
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
    /// Method and path, for the audit log.
    target: String,
}

impl Visitor {
    /// Returns `None` if the request names no valid host.
    pub(super) fn new(state: Arc<ConsoleState>, parts: &Parts) -> Option<Self> {
        let connection = parts.extensions.get::<RequestContext>()?.clone();
        let host = request_host(parts)?.to_owned();
        let query = Parameters::parse(parts.uri.query().unwrap_or_default().as_bytes());
        let default = state.control.default_registry();
        let named = query.get("registry").parse().ok().or_else(|| state.hosts.registry(&host));
        let registry = named.unwrap_or_else(|| default.clone());
        let is_https = is_https(connection.tls, &parts.headers);
        let origin = RequestOrigin { host: &host, tls: is_https };
        let address = RegistryAddress::new(&state.hosts.url_of(&registry, default, origin));
        let cookie = Cookie::new(state.control.node().cluster_id, is_https);
        let target = format!("{} {}", parts.method, parts.uri.path());
        Some(Self { state, connection, query, registry, address, cookie, host, target })
    }

    pub(super) fn control(&self) -> &Control {
        &self.state.control
    }

    /// Returns the request of the signed-in user. `None`: there is no valid session.
    pub(super) async fn sign_in_with_cookie(self, headers: &HeaderMap) -> Result<Option<PageRequest>> {
        let Some(token) = self.cookie.read(headers).map(str::to_owned) else { return Ok(None) };
        let control = self.control();
        let Some(details) = sessions::find(control, &token)? else { return Ok(None) };
        record_user(&details.identity.caller);
        let actor = control.actor(details.identity.clone(), (&self.connection).into());
        let actor = actor.with_target(Some(self.target.clone()));
        let notice = if control.is_cut_off().await { Some(self.age_notice()?) } else { None };
        Ok(Some(PageRequest { visitor: self, session: Session { token, details }, actor, notice }))
    }

    /// Says how old the data of this node is.
    fn age_notice(&self) -> Result<String> {
        let age = DisplayTime::new(self.control().last_change_ms()?, now_ms()).age;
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
    pub(super) actor: Actor,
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
    /// Returns the registry of the page, as the inputs of operations name it.
    pub(super) fn registry_name(&self) -> Option<String> {
        Some(self.registry.to_string())
    }

    pub(super) fn repository(&self, name: &RepositoryName) -> RepositoryId {
        RepositoryId { registry: self.registry.clone(), name: name.clone() }
    }

    /// Returns the resource of actions on the whole cluster.
    pub(super) fn cluster(&self) -> &RegistryId {
        self.control().default_registry()
    }

    /// Whether a page shows the button of a change. An edge changes nothing.
    pub(super) fn may_change(
        &self,
        action: impl Into<PolicyAction>,
        resource: impl Into<Resource>,
    ) -> Result<bool> {
        Ok(!self.control().is_edge() && self.actor.may(action, resource)?)
    }

    /// Returns the sections that the user may not open.
    fn closed_sections(&self) -> Vec<Section> {
        let sections = [(Section::Events, Action::ReadAudit), (Section::Cluster, Action::ReadMetrics)];
        // If the rights cannot be read, the page behind the link says why.
        let is_closed = |action| matches!(self.actor.may_on_cluster(action), Ok(false));
        sections.into_iter().filter(|(_, action)| is_closed(*action)).map(|(section, _)| section).collect()
    }

    /// Returns the status of the cluster, which all pages share for a moment.
    pub(super) async fn cluster_status(&self) -> Result<Arc<Status>> {
        self.actor.require_on_cluster(Action::ReadMetrics)?;
        let fresh = async { status::show(self.control(), &self.actor).await.map(Arc::new) };
        self.state.status.get(fresh).await
    }

    /// Returns the response of a page or change, or the page about its error.
    pub(super) fn respond(&self, result: Result<Response>) -> Response {
        result.unwrap_or_else(|error| reply::error(self.frame(Section::Overview), error))
    }

    pub(super) fn frame(&self, section: Section) -> Frame {
        let default = self.control().default_registry();
        let is_default = self.registry == *default && self.query.get("registry").is_empty();
        Frame {
            user: Some(login_name(self.actor.caller(), &self.registry.account)),
            form_token: self.session.form_token(),
            section,
            closed_sections: self.closed_sections(),
            search: String::new(),
            // Also set if the host name selects the registry: else the page's `shoal` commands would change the default
            // registry.
            registry: if is_default { String::new() } else { self.registry.to_string() },
            notice: self.notice.clone(),
            is_edge: self.control().is_edge(),
        }
    }

    /// Returns the frame of a page that shows `status`. This status can be the first sign of a lost quorum.
    pub(super) fn frame_with_status(&self, section: Section, status: Option<&Status>) -> Result<Frame> {
        let mut frame = self.frame(section);
        if frame.notice.is_none() && status.is_some_and(|status| !status.quorum) {
            frame.notice = Some(self.age_notice()?);
        }
        Ok(frame)
    }

    /// Fails unless a page of this session sent the form.
    pub(super) fn check_form(&self, headers: &HeaderMap, form: &Parameters) -> Result<()> {
        if self.sent_own_form(headers) && form.get("token") == self.session.form_token() {
            return Ok(());
        }
        Err(Error::Invalid("the form is not from this session: open the page again".to_owned()))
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
