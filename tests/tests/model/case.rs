//! Runs the steps of one case in the world and in the model, and checks the invariants after each.

use std::env;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tests::content::unique_number;
use tests::signing_client::SigningClient;
use tests::wait::try_wait_for;

use crate::model::api::admin::Admin;
use crate::model::api::ecr::{self, Ecr};
use crate::model::api::oci::Oci;
use crate::model::api::transfer::Transfer as _;
use crate::model::api::{HOME_REGION, Login};
use crate::model::content::PINNED_TAG;
use crate::model::content::{CACHE_QUOTA_BYTES, Content, public_key};
use crate::model::cool_down::CoolDown;
use crate::model::fleet;
use crate::model::import::{self, Move};
use crate::model::invariants::{Decision, Invariants};
use crate::model::model::{Held, Model, Outcome, Refusal, SIGNED_UPSTREAM, UPSTREAM_TAGS};
use crate::model::set_aside::SetAside;
use crate::model::step::{
    Api, Call, Extent, FULL_NODES, Image, Node, Operation, Reference, Repo, Right, Step, Tag, User,
};
use crate::model::update::Update;
use crate::model::world::{EXPORT, Link, World};
use crate::model::{advisory, recall, team_robot};

/// Longest time for which a cache sends no requests after an outage. After a short one it is ten seconds.
const LONGEST_UPSTREAM_PAUSE: Duration = Duration::from_secs(300);
const LONGEST_COOL_DOWN: Duration = Duration::from_secs(90 * 24 * 60 * 60);

pub(crate) struct Case<'a> {
    world: &'a mut World,
    model: Model,
    content: Content,
    alice: Login,
    /// Set at the end of the start.
    robot: Option<Login>,
    upstream: Link,
    /// Set between the two steps of an update.
    update: Option<Update>,
    /// Set between the two steps of a move.
    moving: Option<Move>,
    /// Set between the two steps of a cool-down.
    cool_down: Option<CoolDown>,
    /// Set while a quota refuses a replica.
    set_aside: Option<SetAside>,
    /// The digest, between the two steps of a recall.
    recalled: Option<String>,
    /// Decisions that are not yet checked against the audit logs, which the nodes write with a delay.
    decisions: Vec<Decision>,
    started_ms: u128,
    /// Whether the model has lost track: a change was repeated, and its first attempt may have had an effect.
    is_in_doubt: bool,
    /// The steps so far, each with a line about it and its outcome.
    pub(crate) trace: Vec<(Step, String)>,
}

impl<'a> Case<'a> {
    /// Creates the user, the repositories and the cache of a new case.
    pub(crate) fn start(world: &'a mut World) -> anyhow::Result<Self> {
        let (content, root, upstream) = (Content::new(), world.root(), world.new_link());
        let (admin, name, password) = (Admin(&root), content.user(), "the password of Alice".to_owned());
        admin.set("iam", &json!({"call": "CreateUser", "name": name, "password": password}))?;
        let key = admin.post("iam", &json!({"call": "CreateAccessKey", "user": name}))?;

        let mut case = Self {
            robot: None,
            started_ms: world.now().duration_since(UNIX_EPOCH)?.as_millis(),
            world,
            model: Model::new(),
            update: None,
            moving: None,
            cool_down: None,
            set_aside: None,
            recalled: None,
            content,
            alice: Login { name, password, key: SigningClient::new(&key) },
            upstream,
            decisions: Vec::new(),
            is_in_doubt: false,
            trace: Vec::new(),
        };
        case.add_cache()?;
        case.change_right("Grant", case.model.right)?;
        [Repo::Team, Repo::Prod].into_iter().try_for_each(|repo| case.create_repository(repo))?;
        UPSTREAM_TAGS.into_iter().try_for_each(|(tag, image)| case.publish(tag, image))?;
        case.world.settle()?;
        case.robot = Some(team_robot::create(case.world, &case.content, &case.alice)?);
        case.world.settle()?;
        Ok(case)
    }

    pub(crate) fn run(&mut self, steps: &[Step]) -> anyhow::Result<()> {
        for &step in steps {
            let is_possible = step != Step::AdvanceClock || self.world.has_movable_clock();
            if is_possible && self.model.admits(step) {
                let started = Instant::now();
                self.step(step)?;
                if let (Some((_, line)), Some(_)) = (self.trace.last(), env::var_os("SHOAL_MODEL_TRACE")) {
                    eprintln!("{:>8.2?} {line}", started.elapsed());
                }
            }
            if self.is_in_doubt {
                eprintln!("the case ends early: a change was repeated while the cluster was unavailable");
                return Ok(());
            }
        }
        self.check_audit_logs()
    }

    fn step(&mut self, step: Step) -> anyhow::Result<()> {
        if let Step::Call(call) = step {
            return self.call(call);
        }
        self.trace.push((step, format!("{step:?}")));
        self.perform(step)?;
        self.model.apply(step);
        self.world.settle()?;
        match step {
            Step::CutUpstream | Step::RemoveCache => self.invariants().cache_serves_what_it_served(),
            Step::RetagCached(..) | Step::ImportBelowCache(_) => {
                self.invariants().cache_keeps_the_tag_of_a_client()
            }
            Step::Import(_) => self.invariants().repository_is_as_modelled(Repo::Prod, Node::Full(0)),
            Step::Bundle => self.invariants().bundle_is_complete(),
            Step::Replicate(repo) => self.invariants().replica_is_complete(repo),
            Step::Export(repo) => self.invariants().export_is_complete(repo),
            Step::CollectGarbage | Step::AdvanceClock | Step::Restart(_) | Step::EndRecall => {
                self.invariants().nothing_is_lost()
            }
            _ => Ok(()),
        }
    }

    fn call(&mut self, call: Call) -> anyhow::Result<()> {
        let Call { operation, user, api, node } = call;
        self.trace.push((Step::Call(call), format!("{operation:?} by {user:?} through {api:?} at {node:?}")));
        if operation.source() == Some(Repo::Replica) {
            self.invariants().replica_is_complete(Repo::Team)?;
            self.world.settle()?;
        }
        let allowed = self.model.outcomes(call);
        let login = if user == User::Root { self.world.root_login() } else { &self.alice };
        let mut session = self.world.session(node, login);
        if allowed.contains(&Err(Refusal::Unavailable)) {
            session = session.without_retries();
        }
        let last_event = operation.target().map(|_| self.invariants().last_event()).transpose()?;
        let mut outcome = session.call(&self.content, api, operation);
        // The replication and the export lease what they copy, which can fill the cache's quota for a moment.
        let is_crowded_out = |outcome: &Outcome| {
            let can_repeat = matches!(operation, Operation::Pull(..)) || *outcome == Err(Refusal::Quota);
            self.model.cache.may_evict
                && operation.source() == Some(Repo::Cache)
                && can_repeat
                && !allowed.contains(outcome)
        };
        if is_crowded_out(&outcome) {
            let _ = self.world.eventually("room in the cache", || {
                outcome = session.call(&self.content, api, operation);
                ensure!(!is_crowded_out(&outcome));
                Ok(())
            });
        }
        self.trace.last_mut().expect("this call").1.push_str(&format!(": {outcome:?}"));
        let is_unavailable = outcome == Err(Refusal::Unavailable);
        if !allowed.contains(&outcome) && session.has_repeated() && last_event.is_some() && !is_unavailable {
            self.is_in_doubt = true;
            return Ok(());
        }
        ensure!(allowed.contains(&outcome), "the model allows only {allowed:?}");

        let (before, actor) = (self.model.clone(), login.arn());
        // A refused login is no decision.
        if user == User::Root || !self.model.is_disabled {
            self.decisions.extend(Decision::of(&self.content, call, &outcome, &actor, session.request_ids()));
        }
        self.model.apply_call(call, &outcome);
        // An edge sends its entries only once a minute.
        if let (Operation::Pull(repo @ (Repo::Team | Repo::Prod), tag, _), Node::Full(_), Ok(_)) =
            (operation, node, &outcome)
        {
            let image = Reference::Digest(self.model.image(repo, tag).context("no image")?);
            fleet::trail_has_the_pull(self.world, &self.content.image_name(repo, image), &actor)?;
        }
        let Some((repo, last_event)) = operation.target().zip(last_event) else { return Ok(()) };
        self.world.settle()?;
        if matches!(operation, Operation::DeleteRepository(_)) && outcome.is_ok() {
            match call.api {
                Api::Admin => {
                    self.set("repositories/undo", &json!({"name": self.content.repository(repo)}))?
                }
                _ => self.create_repository(repo)?,
            }
        } else {
            self.invariants().events_tell_the_change(repo, &before, &actor, last_event)?;
        }
        // After a refusal, the events have shown that nothing changed.
        if outcome.is_ok() { self.invariants().repository_is_as_modelled(repo, node) } else { Ok(()) }
    }

    /// Does to the world what a step says.
    fn perform(&mut self, step: Step) -> anyhow::Result<()> {
        match step {
            Step::Grant(right) => {
                self.change_right("RevokeGrant", self.model.right)?;
                self.change_right("Grant", right)
            }
            Step::DenyRelease(is_on) => self.deny_release(is_on),
            Step::Disable(is_on) => self.set(
                "iam",
                &json!({"call": "SetUserDisabled", "user": self.alice.name, "is_disabled": is_on}),
            ),
            Step::Gate(repo, is_on) => self.set_gate(repo, is_on),
            Step::Quota(repo, is_on) => {
                let limit = is_on.then_some(if repo == Repo::Cache { CACHE_QUOTA_BYTES } else { 1 });
                let path = format!("quotas?repository={}", self.content.repository(repo));
                self.set(&path, &json!({"name": "bytes-per-repository", "limit": limit}))
            }
            Step::Immutable(repo, is_on) => self.set_immutable(repo, is_on),
            Step::KeepAtEdge(repo, tag, is_on) => self.set_prefetch_rule(repo, tag, is_on),
            Step::Bundle => {
                let name = |tag| self.content.image_name(Repo::Team, Reference::Tag(tag));
                self.world.carry_bundle(self.model.held(Repo::Team).into_keys().map(name))
            }
            Step::Prefetch(repo, tag) => self.prefetch(repo, tag),
            Step::CutOffEdge => {
                self.invariants().cache_has_stored_its_tags()?;
                self.invariants().edge_has_stored_what_it_served()?;
                self.world.settle()?;
                self.world.cut_off_edge();
                let served = self.invariants().edge_serves_what_it_served();
                self.world.reconnect_edge().and(served)
            }
            Step::Advise(repo, tag) => {
                self.invariants().cache_has_stored_its_tags()?;
                advisory::reaches_the_gate(
                    self.world,
                    &self.content,
                    repo,
                    self.model.held(repo)[&tag].image,
                )?;
                self.set_gate(repo, repo != Repo::Cache && self.model.repository(repo).has_gate)
            }
            Step::NameEdge => crate::model::edge_names::reach_every_node(self.world),
            Step::UpdateSettings => self.update_settings(),
            Step::ReplaceTeamRobot(node) => {
                team_robot::replace(self.world, &self.content, self.robot.as_mut().context("no robot")?, node)
            }
            Step::UseTeamRobot(node) => {
                let robot = self.robot.as_ref().context("no robot")?;
                team_robot::works_within_its_team(self.world, (&self.model, &self.content), robot, node)
            }
            Step::CollectGarbage => self.world.collect_garbage(),
            Step::RotateKeys => self.world.rotate_keys(),
            Step::AdvanceClock => self.world.advance_clock(),
            Step::Restart(node) => {
                // A crash may lose the newest entries.
                self.check_audit_logs()?;
                self.world.restart(node)
            }
            Step::Call(_) | Step::Replicate(_) | Step::Export(_) => Ok(()),
            other => self.perform_at_cache(other),
        }
    }

    fn perform_at_cache(&mut self, step: Step) -> anyhow::Result<()> {
        match step {
            Step::Publish(tag, image) => self.publish(tag, image),
            Step::RetagCached(tag, api) => self.retag_cached(tag, api),
            Step::ImportBelowCache(image) => self.import_below_cache(image),
            Step::Import(tag) => {
                import::once(self.world, &self.content, (&self.upstream.url, "prod"), tag.name())
            }
            Step::HoldCache(is_on) => self.hold_cache(is_on),
            Step::CutUpstream => self.invariants().cache_has_stored_its_tags().map(|()| self.upstream.cut()),
            Step::RemoveCache => self.remove_cache(),
            Step::ReconnectUpstream if self.model.cache.is_removed => self.add_cache(),
            Step::ReconnectUpstream => self.reconnect_upstream(),
            half => self.perform_half(half),
        }
    }

    /// Performs one of two steps that belong together. Shrinking may have removed the first.
    fn perform_half(&mut self, step: Step) -> anyhow::Result<()> {
        let world = &*self.world;
        match step {
            Step::BeginUpdate(node) => Update::begin(world, node).map(|update| self.update = Some(update)),
            Step::FinishUpdate(node) => {
                self.update.take().map_or(Ok(()), |update| update.finish(world, node))
            }
            Step::BeginMove(node) => Move::begin(world, node).map(|moving| self.moving = Some(moving)),
            Step::FinishMove(node) => self.moving.take().map_or(Ok(()), |moving| moving.finish(world, node)),
            Step::BeginCoolDown(node) => CoolDown::begin(world, node).map(|held| self.cool_down = Some(held)),
            Step::FinishCoolDown(node) => {
                self.cool_down.take().map_or(Ok(()), |held| held.finish(world, node))
            }
            Step::RefuseReplica(node) => SetAside::begin(world, node).map(|one| self.set_aside = Some(one)),
            Step::AdmitReplica => self.set_aside.take().map_or(Ok(()), |one| one.finish(world)),
            Step::Recall(repo, tag, of_layer) => {
                self.recalled = Some(recall::stops_only_its_image(&self.invariants(), repo, tag, of_layer)?);
                Ok(())
            }
            Step::EndRecall => {
                let digest = self.recalled.take().context("no recall")?;
                self.remove(&format!("recalls?digest={digest}"))
            }
            other => anyhow::bail!("nothing performs {other:?}"),
        }
    }

    fn create_repository(&self, repo: Repo) -> anyhow::Result<()> {
        self.set("repositories", &json!({"name": self.content.repository(repo)}))
    }

    fn add_cache(&self) -> anyhow::Result<()> {
        self.set("caches", &json!({"upstream": self.upstream.url, "prefix": self.content.cache_prefix(), "tag_ttl_seconds": 0}))
    }

    fn remove_cache(&self) -> anyhow::Result<()> {
        self.invariants().cache_has_stored_its_tags()?;
        self.remove(&format!("caches?prefix={}", self.content.cache_prefix()))
    }

    fn hold_cache(&self, is_on: bool) -> anyhow::Result<()> {
        let root = self.world.root();
        for tag in Tag::ALL.into_iter().filter(|_| is_on) {
            let image = Oci::new(&root, &self.content, Repo::Cache).pull(
                &self.content,
                tag.name(),
                Extent::Platform,
            )?;
            self.invariants().cache_stores(tag, image)?;
        }
        let changes = json!({"cool_down_seconds": if is_on { LONGEST_COOL_DOWN.as_secs() } else { 0 }});
        self.set("caches/update", &json!({"name": self.content.cache_prefix(), "changes": changes}))
    }

    fn set_immutable(&self, repo: Repo, is_on: bool) -> anyhow::Result<()> {
        if repo == Repo::Prod {
            let pattern = format!("*{}", self.content.repository(repo));
            return match is_on {
                true => self.set(
                    "repositories/immutable-tags",
                    &json!({"pattern": pattern, "tags": [Tag::Release.name()]}),
                ),
                false => self.set("repositories/immutable-tags/remove", &json!({"pattern": pattern})),
            };
        }
        let mut input =
            json!({"repositoryName": self.content.repository(repo), "imageTagMutability": "MUTABLE"});
        if is_on {
            input["imageTagMutability"] = json!("MUTABLE_WITH_EXCLUSION");
            input["imageTagMutabilityExclusionFilters"] =
                json!([{"filterType": "WILDCARD", "filter": Tag::Release.name()}]);
        }
        Ok(ecr::send(&self.world.root(), HOME_REGION, "PutImageTagMutability", &input).map(drop)?)
    }

    fn set_prefetch_rule(&self, repo: Repo, tag: Tag, is_on: bool) -> anyhow::Result<()> {
        let images = self.content.image_name(repo, Reference::Tag(tag));
        if is_on {
            self.set("prefetches", &json!({"images": images, "places": {"edges": true}}))
        } else {
            self.remove(&format!("prefetches?images={images}"))
        }
    }

    fn import_below_cache(&self, image: Image) -> anyhow::Result<()> {
        let (outside, content) = (self.world.root_outside(), &self.content);
        let upstream = Oci::named(&outside, content.upstream_repository());
        upstream.push(content.image(image), Some(PINNED_TAG))?;
        self.remove_cache()?;
        import::once(self.world, content, (&self.upstream.url, &content.cache_prefix()), PINNED_TAG)?;
        self.add_cache()?;
        let other = if image == Image::A { Image::Multi } else { Image::A };
        Ok(upstream.push(content.image(other), Some(PINNED_TAG))?)
    }

    fn change_right(&self, call: &str, right: Option<Right>) -> anyhow::Result<()> {
        let Some(right) = right else { return Ok(()) };
        let (right, pattern) =
            (format!("{right:?}").to_lowercase(), format!("*/{}", self.content.upstream_repository()));
        self.set(
            "iam",
            &json!({"call": call, "to": self.alice.name, "right": right, "repositories": pattern}),
        )
    }

    fn deny_release(&self, is_on: bool) -> anyhow::Result<()> {
        let entity = json!({"kind": "user", "name": self.alice.name});
        let mut request = json!({"call": "DeletePolicy", "entity": entity, "policy": "releases"});
        if is_on {
            let condition = json!({"StringEquals": {"shoal:ImageTag": Tag::Release.name()}});
            let statement =
                json!({"Effect": "Deny", "Action": "ecr:*", "Resource": "*", "Condition": condition});
            request["call"] = json!("PutPolicy");
            request["document"] = json!(json!({"Version": "2012-10-17", "Statement": statement}).to_string());
        }
        self.set("iam", &request)
    }

    fn update_settings(&self) -> anyhow::Result<()> {
        let unused = [format!("unused-{}", unique_number())];
        let filter = json!({"selection": {"except_repositories": unused}});
        self.set("exports/update", &json!({"name": EXPORT, "changes": filter}))?;
        self.set(
            "caches/update",
            &json!({"name": self.content.cache_prefix(), "changes": {"deny": unused}}),
        )?;
        for repo in [Repo::Team, Repo::Prod] {
            let update = json!({"name": self.content.repository(repo), "changes": {"fail": "open"}});
            let result = Admin(&self.world.root()).post("gates/update", &update);
            ensure!(matches!(result, Ok(_) | Err(Refusal::NotFound)), "{update}: {result:?}");
        }
        Ok(())
    }

    fn set_gate(&self, repo: Repo, is_on: bool) -> anyhow::Result<()> {
        let signatures = json!({"needed": 1, "keys": [{"name": "model", "pem": public_key()}]});
        let gate = json!({"mode": if is_on { "enforce" } else { "off" }, "signatures": signatures});
        self.set("gates", &json!({"pattern": self.content.repository(repo), "gate": gate}))
    }

    fn publish(&self, tag: Tag, image: Image) -> anyhow::Result<()> {
        let root = self.world.root_outside();
        let upstream = Oci::named(&root, self.content.upstream_repository());
        if SIGNED_UPSTREAM.contains(&image) {
            upstream.push(self.content.signature(image), None)?;
        }
        Ok(upstream.push(self.content.image(image), Some(tag.name()))?)
    }

    /// The tag follows upstream until a client sets it, and never afterwards.
    fn retag_cached(&self, from: Tag, api: Api) -> anyhow::Result<()> {
        let (root, outside, content) = (self.world.root(), self.world.root_outside(), &self.content);
        let (cache, upstream) =
            (Oci::new(&root, content, Repo::Cache), Oci::named(&outside, content.upstream_repository()));
        let other =
            if self.model.image(Repo::Cache, from) == Some(Image::A) { Image::Multi } else { Image::A };
        upstream.push(content.image(other), Some(PINNED_TAG))?;
        let served = cache.pull(content, PINNED_TAG, Extent::Whole)?;
        ensure!(served == self.model.cache.pinned.unwrap_or(other), "{PINNED_TAG} is {served:?}");
        let image = content.image(cache.pull(content, from.name(), Extent::Whole)?);
        match api {
            Api::Admin => {
                let to = format!("{}:{PINNED_TAG}", content.repository(Repo::Cache));
                self.set(
                    "copies",
                    &json!({"from": content.image_name(Repo::Cache, Reference::Tag(from)), "to": to}),
                )?;
            }
            Api::Ecr => Ecr::new(&root, content, Repo::Cache).push(image, Some(PINNED_TAG))?,
            _ => cache.push(image, Some(PINNED_TAG))?,
        }
        Ok(())
    }

    /// Ends the outage, and waits for the end of the pause that each node makes after its own failures. Uses ECR's API,
    /// because no node forwards its reads to another one.
    fn reconnect_upstream(&self) -> anyhow::Result<()> {
        self.upstream.reconnect();
        let timeout = LONGEST_UPSTREAM_PAUSE + self.world.timeout;
        (0..FULL_NODES).map(Node::Full).try_for_each(|node| {
            try_wait_for("the cache to ask its upstream again", timeout, || {
                let root = self.world.root_at(node);
                let asked =
                    Ecr::new(&root, &self.content, Repo::Cache).manifest(&format!("no{}", unique_number()));
                ensure!(asked == Err(Refusal::NotFound), "{node:?}: {asked:?}");
                Ok(())
            })
        })
    }

    fn prefetch(&self, repo: Repo, tag: Tag) -> anyhow::Result<()> {
        let images = self.content.image_name(repo, Reference::Tag(tag));
        let image = self.model.image(repo, tag).context("no image")?;
        // An edge that has nothing to fetch may miss a rule that lasts for a moment. So it serves the image instead.
        if repo != Repo::Cache
            && !self.model.is_gated(repo, image)
            && self.invariants().edge_has(repo, Held { image, extent: Extent::Whole }).is_ok()
        {
            Oci::new(&self.world.root_at(Node::Edge), &self.content, repo).manifest(tag.name())?;
        }
        self.set_prefetch_rule(repo, tag, true)?;
        let stored = self.invariants().edge_has_prefetched(repo, tag, image);
        let stored = stored.and_then(|()| fleet::rollout_completes(self.world, repo, &images));
        self.set_prefetch_rule(repo, tag, false).and(stored)
    }

    /// If the request has to be repeated, it may meet its own effect.
    fn remove(&self, path: &str) -> anyhow::Result<()> {
        match Admin(&self.world.root()).delete(path) {
            Ok(_) | Err(Refusal::NotFound) => Ok(()),
            Err(refusal) => Err(refusal.into()),
        }
    }

    fn check_audit_logs(&mut self) -> anyhow::Result<()> {
        let decisions = std::mem::take(&mut self.decisions);
        self.invariants().audit_logs_have(&decisions, self.started_ms)
    }

    fn set(&self, path: &str, document: &Value) -> anyhow::Result<()> {
        Admin(&self.world.root()).set(path, document)
    }

    fn invariants(&self) -> Invariants<'_> {
        Invariants { world: self.world, model: &self.model, content: &self.content }
    }
}

impl Drop for Case<'_> {
    /// Removes what is limited in a registry, or would keep its jobs busy.
    fn drop(&mut self) {
        self.upstream.reconnect();
        if !std::thread::panicking() {
            // If the cluster is broken, the case has failed with a better message.
            let _ = self.remove(&format!("caches?prefix={}", self.content.cache_prefix()));
            let _ =
                self.recalled.iter().try_for_each(|digest| self.remove(&format!("recalls?digest={digest}")));
            for repo in [Repo::Team, Repo::Prod] {
                let mut tags = self.model.repository(repo).prefetched.iter();
                let _ = tags.try_for_each(|tag| self.set_prefetch_rule(repo, *tag, false));
            }
        }
    }
}
