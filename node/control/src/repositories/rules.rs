//! Lists the rules that apply to a repository. Each kind needs the permission to read it, or `admin` on the repository.

use auth::actor::Actor;
use cluster::StateReader;
use cluster_core::access::Action;
use cluster_core::key::RepositoryId;
use cluster_core::record::{RegistryDocument, RepositoryDocument, RepositoryRecord};
use cluster_core::state::image::immutability::read_rule;
use cluster_core::state::{self, patterns};
use macros::boxed;
use proto::admin::iam::GrantTarget;
use proto::admin::repositories::OwnSettings;
use proto::admin::rules::{AppliedRule, AppliedRules, Regions, RuleKind};
use proto::ecr::OperationName as Ecr;
use proto::gate::words::conditions;
use proto::gate::{Exception, GateMode};
use proto::immutable_tags::describe_tags;
use proto::lifecycle::LifecyclePolicy;
use proto::lifecycle::words::{describe, describe_document};
use proto::policy::Extensions;
use proto::policy::{Effect, Policy, PolicyKind};
use proto::scanning::Frequency;
use proto::settings::Scenario;
use proto::settings::{DocumentId, TagMutability, specificity};

use crate::access::delegation::Delegation;
use crate::access::iam::grant::visible_grants;
use crate::documents::SettingQuery;
use crate::{Control, Error, Result, gates};

struct RuleReader<'a> {
    reader: StateReader,
    id: &'a RepositoryId,
    record: RepositoryRecord,
}

#[boxed]
pub async fn list(control: &Control, actor: &Actor, query: SettingQuery) -> Result<AppliedRules> {
    let id = &control.repository(query.registry.as_deref(), &query.name)?;
    actor.require(Ecr::DescribeRepositories, id)?;
    let reader = control.read().await?;
    let record = state::repository::repository(&reader, id)?.ok_or(Error::NoRepository)?;
    applied(control, actor, &RuleReader { reader, id, record })
}

/// Returns the rules that apply only to the name `from`, and those that apply only to `to`. `own` travels between them.
pub(super) async fn of_other_name(
    control: &Control,
    actor: &Actor,
    (from, own): (&RepositoryId, &OwnSettings),
    to: &RepositoryId,
) -> Result<(Vec<AppliedRule>, Vec<AppliedRule>)> {
    let of_name = async |id| {
        // A new record has no settings and no documents of its own.
        let found = RuleReader { reader: control.read().await?, id, record: RepositoryRecord::default() };
        let mut rules = applied(control, actor, &found)?.rules;
        if id == to
            && own.lifecycle_policy.is_none()
            && state::repository::repository(&found.reader, id)?.is_none()
            && let Some((pattern, text)) = first_lifecycle_policy(&found.reader, id)?
        {
            let policy = LifecyclePolicy::parse(&text, Extensions::Allowed)?;
            rules.extend(
                policy.rules().iter().map(|rule| found.rule(RuleKind::Retention, &pattern, describe(rule))),
            );
        }
        Ok::<_, Error>(rules)
    };
    let (before, after) = (of_name(from).await?, of_name(to).await?);
    let only = |rules: &[AppliedRule], others: &[AppliedRule]| {
        let is_other = |rule: &AppliedRule| {
            others.iter().any(|other| {
                (other.kind, &other.text, &other.exceptions) == (rule.kind, &rule.text, &rule.exceptions)
            })
        };
        rules.iter().filter(|rule| !is_other(rule)).cloned().collect()
    };
    Ok((only(&before, &after), only(&after, &before)))
}

/// Returns the lifecycle policy that a push would give a new repository, with where it comes from.
pub(super) fn first_lifecycle_policy(
    reader: &StateReader,
    id: &RepositoryId,
) -> Result<Option<(String, String)>> {
    let of_template = store::creation::template(reader, id, Scenario::CreateOnPush)?
        .and_then(|found| found.lifecycle_policy);
    let of_pattern = patterns::closest(reader, id, RegistryDocument::LifecyclePattern)?;
    let of_pattern = of_pattern.map(|rule| (rule.pattern.to_string(), rule.record.text));
    Ok(of_template.map(|text| ("its creation template".to_owned(), text)).or(of_pattern))
}

fn applied(control: &Control, actor: &Actor, found: &RuleReader<'_>) -> Result<AppliedRules> {
    let id = found.id;
    let is_lead = Delegation::of(control, actor, &id.registry.account)?.covers(id.name.as_str());
    let (pulls, has_all_grants) = found.pulls(control, actor)?;
    let mut applied = AppliedRules { rules: found.immutability()?, hidden: Vec::new() };
    for (kind, is_allowed, rules) in [
        (RuleKind::Gate, is_lead || actor.may(gates::READ_ACTION, &id.registry)?, found.gate()?),
        (RuleKind::Retention, actor.may(Ecr::GetLifecyclePolicy, id)?, found.retention()?),
        (RuleKind::Quota, is_lead || actor.may_on_cluster(Action::ManageCluster)?, found.quotas()?),
        (RuleKind::Scanning, actor.may(Ecr::BatchGetRepositoryScanningConfiguration, id)?, found.scanning()?),
    ] {
        if is_allowed {
            applied.rules.extend(rules);
        } else {
            applied.hidden.push(kind);
        }
    }
    applied.rules.extend(pulls);
    applied.hidden.extend((!has_all_grants).then_some(RuleKind::Pull));
    Ok(applied)
}

impl RuleReader<'_> {
    /// Returns a rule of this region, without exceptions.
    fn rule(&self, kind: RuleKind, pattern: impl ToString, text: impl Into<String>) -> AppliedRule {
        let regions = Regions::new(&self.id.registry, false);
        AppliedRule { kind, pattern: pattern.to_string(), regions, text: text.into(), exceptions: Vec::new() }
    }

    fn immutability(&self) -> Result<Vec<AppliedRule>> {
        let (own, kind) = (&self.record.settings.mutability, RuleKind::Immutable);
        let mut rules = Vec::from_iter(match (own.mode(), own.exclusions()) {
            (TagMutability::Mutable, []) => None,
            (TagMutability::Mutable, tags) => Some(self.rule(kind, &self.id.name, describe_tags(tags))),
            (TagMutability::Immutable, tags) => Some(AppliedRule {
                exceptions: tags.iter().map(ToString::to_string).collect(),
                ..self.rule(kind, &self.id.name, describe_tags(&[]))
            }),
        });
        for rule in patterns::matching(&self.reader, self.id, RegistryDocument::ImmutableTags)? {
            let text = describe_tags(&read_rule(&rule).tags);
            rules.push(AppliedRule { regions: rule.regions(), ..self.rule(kind, &rule.pattern, text) });
        }
        Ok(rules)
    }

    fn gate(&self) -> Result<Vec<AppliedRule>> {
        let Some(rule) = store::gate_settings::gate_rule(&self.reader, self.id)? else {
            return Ok(Vec::new());
        };
        let (text, exceptions) = match gates::gate_info(&rule) {
            None => ("needs a newer release, and refuses all pulls".to_owned(), Vec::new()),
            Some(info) => {
                let verb = match info.gate.mode {
                    GateMode::Enforce => "requires",
                    GateMode::Warn => "only warns without",
                    GateMode::Off => "is off; it would require",
                };
                let exception =
                    |Exception { target, until, .. }: &Exception| format!("{target} until {until}");
                let conditions = conditions(&info.gate, info.unrated).join(", ");
                (format!("{verb}: {conditions}"), info.gate.exceptions.iter().map(exception).collect())
            }
        };
        Ok(vec![AppliedRule {
            regions: rule.regions(),
            exceptions,
            ..self.rule(RuleKind::Gate, &rule.pattern, text)
        }])
    }

    /// A policy is a copy, so it counts as that of the closest pattern that has the same text.
    fn retention(&self) -> Result<Vec<AppliedRule>> {
        let policy = state::repository::document(&self.reader, self.id, RepositoryDocument::LifecyclePolicy)?;
        let Some(policy) = policy.filter(|_| self.record.lifecycle_index.is_some()) else {
            return Ok(Vec::new());
        };
        let same = patterns::matching(&self.reader, self.id, RegistryDocument::LifecyclePattern)?.into_iter();
        let same = same.filter(|rule| rule.record.text == policy.text).map(|rule| rule.pattern.to_string());
        let pattern =
            same.max_by_key(|pattern| specificity(pattern)).unwrap_or_else(|| self.id.name.to_string());
        let rule = |line: &str| self.rule(RuleKind::Retention, &pattern, line.trim());
        Ok(describe_document(&policy.text).lines().map(rule).collect())
    }

    fn quotas(&self) -> Result<Vec<AppliedRule>> {
        let limits = state::quota::configured_limits(&self.reader, self.id)?.into_iter();
        Ok(limits
            .map(|(quota, scope, limit)| {
                self.rule(RuleKind::Quota, scope, format!("{quota}: {}", quota.format(limit)))
            })
            .collect())
    }

    fn scanning(&self) -> Result<Vec<AppliedRule>> {
        let rules = state::image::scan_rules(&self.reader, &self.id.registry)?;
        let (frequency, mut filters) = rules.frequency(&self.id.name, self.record.settings.scans_on_push);
        if frequency < Frequency::OnPush {
            return Ok(Vec::new());
        }
        filters.extend(filters.is_empty().then_some(self.id.name.as_str()));
        let text = if frequency == Frequency::OnPush {
            "after each push"
        } else {
            "after each push, and continuously"
        };
        Ok(filters.into_iter().map(|filter| self.rule(RuleKind::Scanning, filter, text)).collect())
    }

    /// Also returns whether the caller sees all grants.
    fn pulls(&self, control: &Control, actor: &Actor) -> Result<(Vec<AppliedRule>, bool)> {
        let (RepositoryId { registry, name }, settings) = (self.id, &control.node.access_settings);
        let rule = |pattern: &str, text: &str| self.rule(RuleKind::Pull, pattern, text);
        if registry.is_public() {
            return Ok((vec![rule("*", "everybody, because the registry is public")], true));
        }
        let is_open = settings.anonymous_pull && *registry == settings.default_registry;
        let mut rules =
            Vec::from_iter(is_open.then(|| rule("*", "everybody, by the node's --anonymous-pull")));
        let (grants, sees_all) = visible_grants(control, actor, &self.reader, &registry.account)?;
        for (to, grant) in grants.all() {
            let all_regions = !matches!(to, GrantTarget::Account(_));
            let is_here = all_regions || registry.region == settings.default_registry.region;
            if is_here && grant.owner == registry.account && grant.repositories.includes(name.as_str()) {
                let granted = rule(grant.repositories.as_str(), &format!("{to} has {}", grant.right));
                rules.push(AppliedRule { regions: Regions::new(registry, all_regions), ..granted });
            }
        }
        let of_registry = state::document::document(
            &self.reader,
            registry,
            RegistryDocument::Policy,
            &DocumentId::singleton(),
        )?;
        let more = "may allow or deny more: see `shoal who-can`";
        let own = state::repository::document(&self.reader, self.id, RepositoryDocument::Policy)?;
        if let Some(own) = own.filter(|_| self.record.policy_index.is_some()) {
            let policy = Policy::parse_stored(own.text.as_bytes(), PolicyKind::of_repository(registry));
            let text = if policy.statements.iter().any(|statement| statement.effect == Effect::Deny) {
                "its policy denies some requests, and may allow more: see `shoal who-can`".to_owned()
            } else {
                format!("its policy {more}")
            };
            rules.push(rule(name.as_str(), &text));
        }
        if of_registry.is_some_and(|policy| !proto::grant::has_only_grants(&policy.text, &registry.account)) {
            rules.push(rule("*", &format!("the registry's policy {more}")));
        }
        Ok((rules, sees_all && !grants.more))
    }
}
