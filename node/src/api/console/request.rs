//! A request of a browser: which registry it means, who sends it, and what that user may do.

use std::ops::Deref;
use std::sync::Arc;

use ::console::commands::RegistryAddress;
use ::console::frame::{Frame, Section};
use ::console::pages::settings::Topic;
use ::console::text::DisplayTime;
use auth::actor::{Actor, PolicyAction};
use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method};
use axum::response::Response;
use cluster_core::access::{Action, Resource};
use cluster_core::key::RepositoryId;
use control::access::sessions;
use control::audit_trail::Trail;
use control::edges::reports::Fleet;
use control::nodes::status::{self, Monitors};
use control::recent::RecentResult;
use control::repositories::usage::{self, UsageQuery};
use control::{Control, Error, Freshness, Result, teams};
use node_core::api::observe::record_user;
use node_core::forwarder::RequestForwarder;
use node_core::http::forwarded::is_https;
use node_core::http::registry_host::{Hosts, RequestOrigin, request_host};
use node_core::http::server::RequestContext;
use proto::admin::Status;
use proto::admin::finding_totals::FindingTotals;
use proto::admin::usage::Usage;
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;
use proto::name::RepositoryName;

use super::form::{Parameters, is_same_origin};
use super::report_cache::ReportCache;
use super::session::{Cookie, Session};
use super::{reply, topic_access};

/// State that all pages share.
pub(crate) struct ConsoleState {
    pub(super) control: Control,
    pub(super) monitors: Monitors,
    pub(super) trail: Trail,
    hosts: Hosts,
    status: RecentResult<Arc<Status>>,
    usage: ReportCache<UsageQuery, Usage>,
    pub(super) findings: ReportCache<RegistryId, FindingTotals>,
    /// Lets an edge pass sign-ins to the leader.
    forwarder: RequestForwarder,
}

impl ConsoleState {
    pub(crate) fn new(
        control: Control,
        monitors: Monitors,
        trail: Trail,
        hosts: Hosts,
        forwarder: RequestForwarder,
    ) -> Self {
        let control = control.with_freshness(Freshness::BestAvailable);
        Self {
            control,
            monitors,
            trail,
            hosts,
            status: RecentResult::default(),
            usage: ReportCache::default(),
            findings: ReportCache::default(),
            forwarder,
        }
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
    method: Method,
    path: String,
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
        let (method, path) = (parts.method.clone(), parts.uri.path().to_owned());
        Some(Self { state, connection, query, registry, address, cookie, host, method, path })
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.control().now_ms()
    }

    pub(super) fn control(&self) -> &Control {
        &self.state.control
    }

    /// Returns the registry that a host name selects. `None`: the default registry, or a foreign host.
    pub(super) fn registry_of_host(&self, host: &str) -> Option<RegistryId> {
        self.state.hosts.registry(host)
    }

    pub(super) fn fleet(&self) -> Fleet {
        self.state.monitors.problems.fleet.clone()
    }

    /// Returns the request of the signed-in user. `None`: there is no valid session.
    pub(super) async fn sign_in_with_cookie(self, headers: &HeaderMap) -> Result<Option<PageRequest>> {
        let Some(token) = self.cookie.read(headers).map(str::to_owned) else { return Ok(None) };
        let control = self.control();
        let Some(details) = sessions::find(control, &token).await? else { return Ok(None) };
        record_user(&details.identity.caller);
        let actor = control.actor(details.identity.clone(), (&self.connection).into());
        let actor = actor.with_request(&self.method, &self.path);
        let notice = if control.is_cut_off().await { Some(self.age_notice()?) } else { None };
        Ok(Some(PageRequest { visitor: self, session: Session { token, details }, actor, notice }))
    }

    /// Forwards the request. `None`: the leader cannot be reached.
    pub(super) async fn ask_leader(&self, parts: &Parts, body: Body) -> Option<Response> {
        self.state.forwarder.forward(self.control().leader()?, parts, &self.connection, body).await.ok()
    }

    /// Says how old the data of this node is.
    fn age_notice(&self) -> Result<String> {
        let age = DisplayTime::new(self.control().last_change_ms()?, self.now_ms()).age;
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

    pub(super) fn may_open(&self, topic: Topic) -> Result<bool> {
        topic_access::may_list(self.control(), &self.actor, &self.registry, topic)
    }

    pub(super) fn open_topics(&self) -> impl Iterator<Item = Topic> {
        // If the permissions cannot be read, the page behind the link says why.
        Topic::all().filter(|topic| !matches!(self.may_open(*topic), Ok(false)))
    }

    /// Returns the sections that the user may not open.
    fn closed_sections(&self) -> Vec<Section> {
        let sections = [
            (Section::Events, Action::ReadAudit),
            (Section::Cluster, Action::ReadMetrics),
            (Section::Jobs, Action::ManageCluster),
        ];
        // If the rights cannot be read, the page behind the link says why.
        let is_closed = |action| matches!(self.actor.may_on_cluster(action), Ok(false));
        let closed =
            sections.into_iter().filter(|(_, action)| is_closed(*action)).map(|(section, _)| section);
        let teams = matches!(self.may_open(Topic::Members), Ok(false)).then_some(Section::Teams);
        closed.chain(teams).chain(self.open_topics().next().is_none().then_some(Section::Settings)).collect()
    }

    /// Returns the usage of the page's registry. The default is the last 30 days.
    pub(super) async fn usage(&self, from: Option<String>, to: Option<String>) -> Result<Arc<Usage>> {
        let query = UsageQuery { from, to, registry: self.registry_name() };
        // The cache has reports of the whole registry.
        if !self.actor.may_on_cluster(Action::ReadMetrics)? {
            return usage::show(self.control(), &self.actor, query).await.map(Arc::new);
        }
        self.state.usage.get(query.clone(), usage::show(self.control(), &self.actor, query)).await
    }

    /// Returns the status of the cluster, which all pages share for a moment.
    pub(super) async fn cluster_status(&self) -> Result<Arc<Status>> {
        self.actor.require_on_cluster(Action::ReadMetrics)?;
        let fresh = async {
            status::show(self.control(), &self.actor, self.state.monitors.clone()).await.map(Arc::new)
        };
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
            user: Some(self.actor.identity().login_name(&self.registry.account)),
            is_of_provider: self.actor.identity().provider.is_some(),
            form_token: self.session.form_token(),
            section,
            closed_sections: self.closed_sections(),
            search: String::new(),
            // Also set if the host name selects the registry: else the page's `shoal` commands would change the default
            // registry.
            registry: if is_default { String::new() } else { self.registry.to_string() },
            notice: self.notice.clone(),
            is_edge: self.control().is_edge(),
            example_repository: None,
        }
    }

    /// Returns the name if the user may push to this repository.
    pub(super) fn if_pushable(&self, name: &RepositoryName) -> Result<Option<String>> {
        Ok(self.actor.may(Ecr::PutImage, &self.repository(name))?.then(|| name.to_string()))
    }

    /// Adds a repository to which the user may push, for a page that shows how.
    pub(super) fn with_example(&self, frame: Frame) -> Result<Frame> {
        let name = teams::example_repository(self.control(), &self.actor, &self.registry)?;
        Ok(Frame { example_repository: name.map(|name| name.to_string()), ..frame })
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
