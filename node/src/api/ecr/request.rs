//! An ECR request with its caller, registry and input, as the handlers use it.

use std::fmt::Display;
use std::str::FromStr;

use axum::http::request::Parts;
use blobs::BlobStore;
use cluster::StateReader;
use cluster_core::access::{Caller, Context, Permission, Resource};
use cluster_core::command::Author;
use cluster_core::key::RepositoryId;
use cluster_core::record::{Entity, EntityKind};
use cluster_core::state;
use proto::arn::PrincipalArn;
use proto::credential::AccessKeyId;
use proto::ecr::{Failure, Input, Operation, OperationName, Output, PageTokenCodec};
use proto::identity::{AccountId, RegistryId};
use proto::name::{RepositoryName, Tag};
use proto::policy::action::ActionName;
use proto::policy::key::ConditionKey;
use proto::sigv4::SigV4Error;

use super::EcrState;
use super::failure::{EcrResult, server_failure, sigv4_failure};
use node_core::auth::authorizer::AccessResult;
use node_core::auth::{AuthMethod, Identity};
use node_core::http::forwarded::is_https;
use node_core::http::registry_host::{RequestOrigin, request_host};
use node_core::http::server::RequestContext;
use node_core::registry::Registry;
use node_core::registry::account_setting::AccountSettings;

pub(super) struct EcrRequest<'a> {
    pub(super) state: &'a EcrState,
    pub(super) parts: &'a Parts,
    pub(super) connection: &'a RequestContext,
    pub(super) caller: Caller,
    /// Long-term access key that signed the request, or with which its session was created.
    pub(super) key: Option<AccessKeyId>,
    /// Expiry of the temporary credentials that signed the request. `None`: a long-term key signed it.
    pub(super) ends_ms: Option<u64>,
    /// Applied log index, read before the caller was identified. Credentials that this request issues get this index,
    /// so a later revocation makes them invalid.
    pub(super) index: u64,
    /// Registry of the request: that of `registryId`, or else the caller's own. Its region is that of the signature, or
    /// the public one.
    pub(super) registry: RegistryId,
    pub(super) operation: Operation,
    pub(super) input: Input<'a>,
}

impl EcrRequest<'_> {
    /// Returns the repository of the request. Fails if the caller may not run the operation on it.
    pub(super) fn repository(&self) -> EcrResult<RepositoryName> {
        if self.input.may_have("repositoryType")
            && self.input.optional_text("repositoryType") == Some("PREMIUM")
        {
            return Err(Failure::no_premium_repositories());
        }
        let name = self.input.parse("repositoryName")?;
        self.authorize(&name)?;
        Ok(name)
    }

    pub(super) fn author(&self) -> Author {
        self.connection.author(&self.caller)
    }

    pub(super) fn repository_id(&self, name: &RepositoryName) -> RepositoryId {
        RepositoryId { registry: self.registry.clone(), name: name.clone() }
    }

    /// Reads the current state.
    pub(super) async fn read(&self) -> EcrResult<StateReader> {
        self.use_cases().metadata.read().await.map_err(server_failure)
    }

    /// Reads the state of this node, which may lack the newest changes.
    pub(super) fn read_local(&self) -> EcrResult<StateReader> {
        self.use_cases().metadata.read_local().map_err(server_failure)
    }

    /// Reads the current state. Fails if the repository does not exist in it.
    pub(super) async fn read_existing(&self, name: &RepositoryName) -> EcrResult<StateReader> {
        let reader = self.read().await?;
        match state::repository::repository(&reader, &self.repository_id(name)).map_err(server_failure)? {
            Some(_) => Ok(reader),
            None => Err(Failure::repository_not_found(name, &self.registry.account)),
        }
    }

    /// Fails if the repository does not exist in the current state.
    pub(super) async fn check_exists(&self, name: &RepositoryName) -> EcrResult<()> {
        self.read_existing(name).await.map(drop)
    }

    pub(super) fn account_settings(&self) -> EcrResult<AccountSettings> {
        let reader = self.read_local()?;
        AccountSettings::read(&reader, &self.registry).map_err(server_failure)
    }

    pub(super) fn use_cases(&self) -> &Registry {
        &self.state.api.registry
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

    pub(super) fn blobs(&self) -> &BlobStore {
        &self.use_cases().blobs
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

    /// Fails unless the caller may run the operation on the repository.
    pub(super) fn authorize(&self, name: &RepositoryName) -> EcrResult<()> {
        self.check_permission(Resource::Repository(self.repository_id(name)), None)
    }

    /// Like [`Self::authorize`], for the image with this tag. Policies may have conditions on the tag.
    pub(super) fn authorize_tag(&self, name: &RepositoryName, tag: &Tag) -> EcrResult<()> {
        self.check_permission(Resource::Repository(self.repository_id(name)), Some(tag))
    }

    /// Fails unless the caller may run the operation in the registry. Used for operations whose resource is `*`.
    pub(super) fn authorize_registry(&self) -> EcrResult<()> {
        self.check_permission(Resource::Registry(self.registry.clone()), None)
    }

    /// Fails unless the caller also has the permission for another `action` that the operation implies.
    pub(super) fn authorize_action(&self, action: &str) -> EcrResult<()> {
        let action: ActionName = action.parse().map_err(|_| Failure::server())?;
        self.check_action(action, Resource::Registry(self.registry.clone()), None)
    }

    /// Fails unless the caller may pass the role of the request, if it has one (`iam:PassRole`).
    pub(super) fn authorize_role(&self) -> EcrResult<()> {
        let Some(text) = self.input.optional_text("customRoleArn").filter(|text| !text.is_empty()) else {
            return Ok(());
        };
        let Ok(PrincipalArn::Role(account, name)) = text.parse() else {
            return Err(Failure::invalid_parameter("customRoleArn", "Invalid ARN"));
        };
        let action: ActionName = "iam:PassRole".parse().map_err(|_| Failure::server())?;
        self.check_action(action, Resource::Entity(Entity { account, kind: EntityKind::Role, name }), None)
    }

    /// Fails unless the caller may also tag the repository, which creating one with tags requires.
    pub(super) fn authorize_tagging(&self, name: &RepositoryName) -> EcrResult<()> {
        let action = format!("{}:TagResource", self.operation.service().as_str());
        let action: ActionName = action.parse().map_err(|_| Failure::server())?;
        self.check_action(action, Resource::Repository(self.repository_id(name)), None)
    }

    /// Returns whether the caller could run this operation again if the repository had this policy.
    pub(super) fn could_repeat(&self, name: &RepositoryName, policy: &str) -> EcrResult<bool> {
        let action = self.operation.to_string().parse().map_err(|_| Failure::server())?;
        let permission = Permission::for_operation(action, Resource::Repository(self.repository_id(name)));
        let identity = Identity::of(self.caller.clone(), AuthMethod::Signature);
        let (reader, client) = (self.read_local()?, self.connection.into());
        let authorizer = &self.state.api.authorizer;
        authorizer
            .would_allow_with_policy(&reader, &identity, client, &permission, policy)
            .map_err(server_failure)
    }

    /// Returns the values of policy condition keys that come from the request's input.
    fn condition_values(&self) -> Context {
        let (mut context, input) = (Context::default(), &self.input);
        if input.may_have("tags") {
            for tag in input.structures("tags") {
                let (key, value) = (tag.text("Key").to_owned(), tag.text("Value").to_owned());
                context.insert(ConditionKey::TagKeys, key.clone());
                context.insert(ConditionKey::RequestTag(key), value);
            }
        }
        if input.may_have("tagKeys") {
            input.texts("tagKeys").for_each(|key| context.insert(ConditionKey::TagKeys, key.to_owned()));
        }
        if matches!(
            self.operation.name(),
            OperationName::GetAccountSetting | OperationName::PutAccountSetting
        ) {
            context.insert(ConditionKey::AccountSetting, input.text("name").to_owned());
        }
        context
    }

    fn check_permission(&self, resource: Resource, tag: Option<&Tag>) -> EcrResult<()> {
        // `ListImageReferrers` needs the permission to read images.
        let action = match self.operation.name() {
            OperationName::ListImageReferrers => "ecr:BatchGetImage".to_owned(),
            _ => self.operation.to_string(),
        };
        let action: ActionName = action.parse().map_err(|_| Failure::server())?;
        self.check_action(action, resource, tag)
    }

    fn check_action(&self, action: ActionName, resource: Resource, tag: Option<&Tag>) -> EcrResult<()> {
        let identity = Identity::of(self.caller.clone(), AuthMethod::Signature);
        let named = resource.to_policy_resource(&action);
        let permission =
            Permission::for_operation(action.clone(), resource).with_context(self.condition_values());
        let permission = match tag {
            Some(tag) => permission.with_tag(tag.clone()),
            None => permission,
        };
        let (reader, client) = (self.read_local()?, self.connection.into());
        let result = self.state.api.authorizer.authorize(&reader, &identity, client, &permission);
        match result.map_err(server_failure)? {
            AccessResult::Allowed => Ok(()),
            // The owner of the access key was deleted.
            AccessResult::LoginNeeded => Err(sigv4_failure(SigV4Error::Unrecognized)),
            AccessResult::InsufficientScope | AccessResult::Denied => {
                Err(Failure::access_denied(&self.caller, &action, named.as_str()))
            }
        }
    }
}
