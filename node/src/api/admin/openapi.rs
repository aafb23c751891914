//! Describes the admin API in OpenAPI 3.1, from the types that its handlers take and return.

use axum::http::Method;
use proto::admin::{ErrorBody, iam};
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

use super::request::Logins;

type Describe = fn(&mut SchemaGenerator) -> Schema;

/// The body of a request or a response.
#[derive(Clone, Copy)]
pub(super) enum Content {
    Json(Describe),
    File,
}

impl Content {
    pub(super) fn json<T: JsonSchema>() -> Self {
        Self::Json(SchemaGenerator::subschema_for::<T>)
    }

    fn describe(self, generator: &mut SchemaGenerator) -> Value {
        match self {
            Self::Json(describe) => json!({ "application/json": { "schema": describe(generator) } }),
            Self::File => json!({ "application/octet-stream": {} }),
        }
    }
}

/// What a handler takes and returns.
#[derive(Clone, Copy)]
pub(super) struct Shape {
    pub(super) logins: Logins,
    /// An object with a member for each parameter.
    pub(super) query: Option<Describe>,
    pub(super) body: Option<Content>,
    pub(super) response: Content,
}

impl Shape {
    pub(super) fn returning(response: Content) -> Self {
        Self { logins: Logins::People, query: None, body: None, response }
    }
}

pub(super) struct DescribedRoute {
    pub(super) topic: &'static str,
    pub(super) method: Method,
    /// As axum writes it.
    pub(super) path: String,
    pub(super) summary: &'static str,
    pub(super) shape: Shape,
}

const ERRORS: [(&str, &str); 7] = [
    ("400", "The input is wrong"),
    ("401", "The login is wrong or missing"),
    ("403", "The caller lacks the permission that the message names"),
    ("404", "There is no such thing"),
    ("409", "The state does not allow this now"),
    ("429", "Too many wrong passwords"),
    ("503", "The same request may succeed later"),
];

/// The result of `POST /iam`, which depends on the call.
pub(super) const IAM_RESULT: Content = Content::Json(|generator| {
    let results = [
        generator.subschema_for::<iam::Done>(),
        generator.subschema_for::<iam::Entity>(),
        generator.subschema_for::<iam::Entities>(),
        generator.subschema_for::<iam::PolicyText>(),
        generator.subschema_for::<iam::AccessKey>(),
        generator.subschema_for::<iam::AccessKeys>(),
        generator.subschema_for::<iam::RobotToken>(),
        generator.subschema_for::<iam::RobotTokens>(),
        generator.subschema_for::<iam::RobotTokenInfo>(),
        generator.subschema_for::<iam::Grants>(),
        generator.subschema_for::<iam::WorkloadRole>(),
        generator.subschema_for::<iam::AllowedPrincipals>(),
        generator.subschema_for::<iam::SimulationResult>(),
    ];
    schemars::json_schema!({ "anyOf": results })
});

/// Returns the document as JSON. The descriptions come from doc comments, whose links would lead nowhere.
pub(super) fn text(routes: &[DescribedRoute]) -> String {
    document(routes).to_string().replace("[`", "`").replace("`]", "`")
}

fn document(routes: &[DescribedRoute]) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
    });
    let (mut generator, mut paths) = (settings.into_generator(), json!({}));
    for route in routes {
        let method = route.method.as_str().to_ascii_lowercase();
        paths[route.path.replace("{*", "{")][&method] = operation(route, &method, &mut generator);
    }
    let error = Content::json::<ErrorBody>().describe(&mut generator);
    let errors =
        ERRORS.map(|(status, text)| (status.to_owned(), json!({ "description": text, "content": error })));
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Shoal admin API", "version": env!("CARGO_PKG_VERSION") },
        "security": [{ "password": [] }],
        "paths": paths,
        "components": {
            "securitySchemes": { "password": { "type": "http", "scheme": "basic" } },
            "responses": Map::from_iter(errors),
            "schemas": generator.take_definitions(true),
        },
    })
}

fn operation(route: &DescribedRoute, method: &str, generator: &mut SchemaGenerator) -> Value {
    let Shape { logins, query, body, response } = route.shape;
    let segments = route.path.split('/').skip(3);
    let mut parameters: Vec<Value> = segments
        .clone()
        .filter_map(|segment| segment.strip_prefix('{'))
        .map(|name| name.trim_matches(['*', '}']))
        .map(|name| json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string" } }))
        .collect();
    parameters
        .extend(query.into_iter().flat_map(|describe| query_parameters(describe(generator).as_value())));
    let words = segments.map(|segment| segment.trim_matches(['{', '*', '}']).replace('-', "_"));
    let mut operation = json!({
        "operationId": words.fold(method.to_owned(), |id, word| format!("{id}_{word}")),
        "tags": [route.topic],
        "summary": route.summary,
        "parameters": parameters,
        "responses": { "200": { "description": "Done", "content": response.describe(generator) } },
    });
    for (status, _) in ERRORS {
        operation["responses"][status] = json!({ "$ref": format!("#/components/responses/{status}") });
    }
    if let Some(body) = body {
        operation["requestBody"] = json!({ "required": true, "content": body.describe(generator) });
    }
    if logins == Logins::PeopleAndRobots {
        operation["description"] = "Also takes robot tokens.".into();
    }
    operation
}

/// Turns the members of an object's schema into parameters. A parameter is left out instead of being `null`.
fn query_parameters(object: &Value) -> Vec<Value> {
    let parameter = |(name, schema): (&String, &Value)| {
        let mut schema = schema.clone();
        if let Some(Value::Array(types)) = schema.get_mut("type") {
            types.retain(|name| name != "null");
        }
        if let Some(members) = schema.as_object_mut() {
            members.retain(|_, value| !value.is_null());
        }
        let is_required =
            object["required"].as_array().is_some_and(|names| names.iter().any(|one| one == name));
        json!({ "name": name, "in": "query", "required": is_required, "schema": schema })
    };
    object["properties"].as_object().into_iter().flatten().map(parameter).collect()
}
