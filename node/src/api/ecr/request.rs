//! An ECR request with its caller, registry and input, as the handlers use it.

use std::fmt::Display;
use std::str::FromStr;

use auth::actor::Actor;
use axum::http::request::Parts;
use cluster_core::access::Context;
use cluster_core::key::RepositoryId;
use control::documents::{DocumentPage, Members, Selection};
use control::{Control, repositories};
use node_core::http::forwarded::is_https;
use node_core::http::registry_host::{RequestOrigin, request_host};
use node_core::http::server::RequestContext;
use proto::ecr::{Failure, Input, Operation, OperationName, Output, PageTokenCodec};
use proto::identity::{AccountId, RegistryId};
use proto::name::{RepositoryName, Tag};
use proto::policy::key::ConditionKey;
use serde_json::Value;

use super::EcrState;
use super::failure::{EcrResult, operation_failure};

pub(super) struct EcrRequest<'a> {
    pub(super) state: &'a EcrState,
    pub(super) parts: &'a Parts,
    pub(super) connection: &'a RequestContext,
    pub(super) control: &'a Control,
    pub(super) actor: Actor,
    /// Registry of the request: that of `registryId`, or else the caller's own. Its region is that of the signature, or
    /// the public one.
    pub(super) registry: RegistryId,
    pub(super) operation: Operation,
    pub(super) input: Input<'a>,
}

impl EcrRequest<'_> {
    /// Returns the repository of the request.
    pub(super) fn repository(&self) -> EcrResult<RepositoryId> {
        if self.input.may_have("repositoryType")
            && self.input.optional_text("repositoryType") == Some("PREMIUM")
        {
            return Err(Failure::no_premium_repositories());
        }
        Ok(self.repository_id(&self.input.parse("repositoryName")?))
    }

    pub(super) fn repository_id(&self, name: &RepositoryName) -> RepositoryId {
        RepositoryId { registry: self.registry.clone(), name: name.clone() }
    }

    /// Returns the name of the repository to which the request pushes, with the tag if it has one. Fails unless the
    /// caller may do that.
    pub(super) fn push_target(&self, tags: &[Tag]) -> EcrResult<RepositoryName> {
        let repository = self.repository()?;
        let allowed = self.actor.require_on_image(self.operation.name(), &repository, tags);
        allowed.map_err(|error| self.failure(error.into()))?;
        Ok(repository.name)
    }

    /// Fails if the repository does not exist in the current state.
    pub(super) async fn check_exists(&self, name: &RepositoryName) -> EcrResult<()> {
        self.run(repositories::check_exists(self.control, &self.repository_id(name))).await
    }

    /// Awaits an operation, and converts its error into an exception.
    pub(super) async fn run<T>(&self, operation: impl Future<Output = control::Result<T>>) -> EcrResult<T> {
        operation.await.map_err(|error| self.failure(error))
    }

    /// Returns the exception for an error of an operation.
    pub(super) fn failure(&self, error: control::Error) -> Failure {
        operation_failure(self.operation, &self.registry, &self.input, error)
    }

    /// Returns the members of the request without the registry's id and without `name`.
    pub(super) fn members_without(&self, name: &str) -> Members {
        let Value::Object(mut members) = self.input.to_value() else { return Members::new() };
        members.remove("registryId");
        members.remove(name);
        members
    }

    /// Returns the documents that the list `member` names, or else the requested page.
    pub(super) fn selection(&self, member: Option<&str>) -> EcrResult<Selection> {
        const DEFAULT_PAGE_SIZE: i64 = 100;
        if let Some(member) = member.filter(|member| self.input.has(member)) {
            return self.parse_texts(member).map(Selection::Prefixes);
        }
        let after = self.parse_position(&self.page_tokens(&[]))?;
        Ok(Selection::Page { after, limit: self.limit(DEFAULT_PAGE_SIZE) })
    }

    /// Returns the token of the page after one of [`Self::selection`].
    pub(super) fn next_token<T>(&self, page: &DocumentPage<T>) -> Option<String> {
        page.next.as_ref().map(|id| self.page_tokens(&[]).encode(id.as_str()))
    }

    /// Parses all texts in the list `member`.
    pub(super) fn parse_texts<T: FromStr<Err: Display>>(&self, member: &str) -> EcrResult<Vec<T>> {
        let parsed: Result<Vec<T>, T::Err> = self.input.texts(member).map(str::parse).collect();
        parsed.map_err(|error| Failure::invalid_parameter(member, error))
    }

    /// Returns the codec of page tokens. A token is valid only for the same operation, registry and `filter`.
    pub(super) fn page_tokens<'c>(&'c self, filter: &'c [&'c str]) -> PageTokenCodec<'c> {
        PageTokenCodec { registry: &self.registry, operation: self.operation, filter }
    }

    /// Returns the position in the request's page token, if it has one.
    pub(super) fn position(&self, tokens: &PageTokenCodec<'_>) -> EcrResult<Option<String>> {
        self.input.optional_text("nextToken").map(|text| tokens.decode(text)).transpose()
    }

    /// Like [`Self::position`], for lists that are sorted by a parsed value.
    pub(super) fn parse_position<T: FromStr<Err: Display>>(
        &self,
        tokens: &PageTokenCodec<'_>,
    ) -> EcrResult<Option<T>> {
        let position: Result<Option<T>, T::Err> = self.position(tokens)?.map(|text| text.parse()).transpose();
        position.map_err(|error| Failure::invalid_parameter("nextToken", error))
    }

    /// Returns the requested page size.
    pub(super) fn limit(&self, default: i64) -> usize {
        usize::try_from(self.input.optional_integer("maxResults").unwrap_or(default)).unwrap_or(1)
    }

    /// Starts a response with the registry's id.
    pub(super) fn registry_output(&self) -> Output {
        Output::new().with("registryId", self.registry.account.as_str())
    }

    /// Starts a response with the registry's id and the repository's name.
    pub(super) fn repository_output(&self, name: &RepositoryName) -> Output {
        self.registry_output().with("repositoryName", name.as_str())
    }

    /// Returns the type of all repositories, which only responses of `ecr-public` contain.
    pub(super) fn repository_type(&self) -> Option<&'static str> {
        self.registry.is_public().then_some("FREE")
    }

    /// Returns the URL of this node: the configured one, or else the one in the request, whose host is signed.
    pub(super) fn endpoint(&self) -> EcrResult<String> {
        Ok(self.state.api.hosts.url(self.origin()?))
    }

    /// Returns the URL of the registry of `account`, in the region of the request.
    pub(super) fn registry_url(&self, account: &AccountId) -> EcrResult<String> {
        let registry = RegistryId { account: account.clone(), region: self.registry.region.clone() };
        let api = &self.state.api;
        Ok(api.hosts.url_of(&registry, &api.access_settings.default_registry, self.origin()?))
    }

    /// Returns the host name with which image names in the request's registry begin.
    pub(super) fn registry_host(&self) -> EcrResult<String> {
        let url = self.registry_url(&self.registry.account)?;
        Ok(url.split_once("://").map_or(url.as_str(), |(_, host)| host).to_owned())
    }

    fn origin(&self) -> EcrResult<RequestOrigin<'_>> {
        let host = request_host(self.parts).ok_or_else(Failure::server)?;
        Ok(RequestOrigin { host, tls: is_https(self.connection.tls, &self.parts.headers) })
    }
}

/// Returns the members of a resource tag. Those of public registries may lack either.
pub(super) fn key_and_value<'a>(tag: &'a Input<'_>) -> [&'a str; 2] {
    ["Key", "Value"].map(|member| tag.optional_text(member).unwrap_or_default())
}

/// Returns the values of policy condition keys that come from the request's input.
pub(super) fn condition_values(operation: Operation, input: &Input<'_>) -> Context {
    let mut context = Context::default();
    if input.may_have("tags") {
        for tag in input.structures("tags") {
            let [key, value] = key_and_value(tag).map(str::to_owned);
            context.insert(ConditionKey::TagKeys, key.clone());
            context.insert(ConditionKey::RequestTag(key), value);
        }
    }
    if input.may_have("tagKeys") {
        input.texts("tagKeys").for_each(|key| context.insert(ConditionKey::TagKeys, key.to_owned()));
    }
    if matches!(operation.name(), OperationName::GetAccountSetting | OperationName::PutAccountSetting) {
        context.insert(ConditionKey::AccountSetting, input.text("name").to_owned());
    }
    context
}
