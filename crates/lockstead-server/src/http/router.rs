//! The builder of the router and of the `OpenAPI` document. Each route of the API is one operation in that document.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::{MatchedPath, Request, State};
use axum::http::Method;
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Redirect};
use axum::routing::{MethodRouter, get};
use axum::{Extension, Router};
use lockstead_api::{CLUSTER_HEADER, ErrorBody, ErrorCode, LEADER_HEADER, NODE_ID_MAX};
use schemars::JsonSchema;
use schemars::generate::{SchemaGenerator, SchemaSettings};
use serde_json::{Map, Value, json};

use super::access::{MatchedRoute, Need, Route, check_site_and_cluster, gated};
use super::response::{HttpResult, JSON};
use super::state::Shared;
use crate::node::Node;
use crate::refused::Refused;

/// The path of the `OpenAPI` document.
const DOCUMENT_PATH: &str = "/openapi.json";

/// The errors that any route may return.
const COMMON_ERRORS: [ErrorCode; 13] = [
    ErrorCode::Unauthenticated,
    ErrorCode::Forbidden,
    ErrorCode::InvalidJson,
    ErrorCode::InvalidField,
    ErrorCode::CrossSite,
    ErrorCode::MethodNotAllowed,
    ErrorCode::RequestTimeout,
    ErrorCode::WrongCluster,
    ErrorCode::TooLarge,
    ErrorCode::UnsupportedMediaType,
    ErrorCode::NoLeader,
    ErrorCode::OutcomeUnknown,
    ErrorCode::CatchingUp,
];

/// The routes that were added so far, with their descriptions.
pub(super) struct Routes<N> {
    router: Router<Arc<Shared<N>>>,
    shared: Arc<Shared<N>>,
    patterns: Vec<&'static str>,
    paths: Map<String, Value>,
    schemas: SchemaGenerator,
}

/// The description of one route in the `OpenAPI` document.
pub(super) struct Operation<'a> {
    spec: &'a mut Value,
    schemas: &'a mut SchemaGenerator,
}

impl<N: Node> Routes<N> {
    pub(super) fn new(shared: Arc<Shared<N>>) -> Self {
        let settings = SchemaSettings::draft2020_12().with(|settings| {
            settings.definitions_path = "/components/schemas".into();
        });
        Self {
            router: Router::new(),
            shared,
            patterns: Vec::new(),
            paths: Map::new(),
            schemas: settings.into_generator(),
        }
    }

    /// Adds a route, and says what its caller needs. `route` must handle `method`.
    #[expect(clippy::needless_pass_by_value, reason = "callers name a constant")]
    pub(super) fn add(
        &mut self,
        need: Need,
        method: Method,
        path: &'static str,
        about: &str,
        route: MethodRouter<Arc<Shared<N>>>,
    ) -> Operation<'_> {
        let verb = method.as_str().to_ascii_lowercase();
        self.mount(Route { path, need }, route);
        let spec = &mut self.paths.entry(path).or_insert_with(|| json!({}))[verb];
        *spec = json!({"summary": about, "parameters": [], "responses": {}});
        let operation = Operation { spec, schemas: &mut self.schemas };
        let id = json!({"type": "integer", "minimum": 1, "maximum": NODE_ID_MAX});
        if path.contains("{id}") { operation.needs_parameter("path", "id", "The node's id.", &id) } else { operation }
    }

    /// Adds a file of the web page, which the document leaves out.
    pub(super) fn add_file(&mut self, path: &'static str, route: MethodRouter<Arc<Shared<N>>>) {
        self.mount(Route { path, need: Need::Link }, route);
    }

    /// Adds the route for Terraform, whose methods the document can't describe.
    pub(super) fn add_for_terraform(&mut self, path: &'static str, route: MethodRouter<Arc<Shared<N>>>) {
        self.mount(Route { path, need: Need::Password }, route);
    }

    /// Adds the schema of a type to the document, and returns a reference to it.
    pub(super) fn schema_of<T: JsonSchema>(&mut self) -> Value {
        json!(self.schemas.subschema_for::<T>())
    }

    /// Wraps a handler in its access checks and adds it. This is the only way into the router, so no route lacks them.
    fn mount(&mut self, route: Route, handler: MethodRouter<Arc<Shared<N>>>) {
        self.patterns.push(route.path);
        self.router = std::mem::take(&mut self.router).route(route.path, gated(&self.shared, route, handler));
    }

    /// The finished router, which also serves the document. Any other request gets 404 or 405, with or without a key.
    pub(super) fn finish(mut self) -> Router {
        let document = json!({
            "openapi": "3.1.0",
            "info": {
                "title": "Lockstead",
                "version": env!("CARGO_PKG_VERSION"),
                "description": format!(
                    "Locks for programs on different machines. Any node answers any call. Each answer names the leader in \
                     the header `{LEADER_HEADER}` and the cluster in `{CLUSTER_HEADER}`; send the latter back to make sure \
                     that you talk to the same cluster."
                ),
                "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
            },
            "paths": self.paths,
            "components": {"schemas": self.schemas.take_definitions(true)},
        });
        let document = Bytes::from(document.to_string());
        let route = Route { path: DOCUMENT_PATH, need: Need::Nothing };
        self.mount(route, get(async || ([(CONTENT_TYPE, JSON)], document)));
        let methods: Arc<[(&'static str, String)]> =
            self.patterns.iter().map(|pattern| (*pattern, self.methods_of(pattern))).collect();
        let wrong_method = move |State(shared): State<Arc<Shared<N>>>, path: MatchedPath, request: Request| async move {
            let known = methods.iter().find(|(pattern, _)| *pattern == path.as_str());
            let matched = known.map(|&(pattern, _)| Extension(MatchedRoute(pattern)));
            let allowed = known.map_or("another", |(_, allowed)| allowed.as_str());
            let message = format!("this path doesn't take this method: use {allowed}");
            let error = ErrorBody::new(ErrorCode::MethodNotAllowed, message);
            (matched, Refused::from(check_site_and_cluster(&shared, &request).err().unwrap_or(error)))
        };
        self.router.method_not_allowed_fallback(wrong_method).fallback(not_found::<N>).with_state(self.shared)
    }

    /// The methods of a path, as in `GET or POST`. The document leaves out only files, and Terraform's route, which
    /// checks the method itself.
    fn methods_of(&self, path: &str) -> String {
        let Some(operations) = self.paths.get(path).and_then(Value::as_object) else { return "GET".to_owned() };
        operations.keys().map(|verb| verb.to_ascii_uppercase()).collect::<Vec<_>>().join(" or ")
    }
}

impl Operation<'_> {
    /// Describes a required parameter. `location` is `path`, `query` or `header`.
    pub(super) fn needs_parameter(self, location: &str, name: &str, about: &str, schema: &Value) -> Self {
        let parameter = json!({"in": location, "name": name, "description": about, "required": true, "schema": schema});
        self.spec["parameters"].as_array_mut().into_iter().for_each(|known| known.push(parameter.clone()));
        self
    }

    /// Describes an optional parameter.
    pub(super) fn takes_parameter(self, location: &str, name: &str, about: &str, schema: &Value) -> Self {
        let operation = self.needs_parameter(location, name, about, schema);
        if let Some(parameter) = operation.spec["parameters"].as_array_mut().and_then(|all| all.last_mut()) {
            parameter["required"] = json!(false);
        }
        operation
    }

    /// Describes the query field `consistency`.
    pub(super) fn takes_consistency(self) -> Self {
        let about = "With `stale`, the node answers from its own data without asking the leader, so the response may \
                     be out of date. If you use an API key, a stale read works only if the node has reached a leader \
                     in the last minute.";
        self.takes_parameter(
            "query",
            "consistency",
            about,
            &json!({"type": "string", "enum": ["linearizable", "stale"]}),
        )
    }

    /// Describes the query fields `contains` and `consistency`.
    pub(super) fn takes_list_options(self) -> Self {
        let about = "Only names that contain this text. The case of letters doesn't matter.";
        self.takes_parameter("query", "contains", about, &json!({"type": "string", "maxLength": 1_024}))
            .takes_consistency()
    }

    /// Describes a JSON body. It is optional if the example is empty.
    pub(super) fn takes<B: JsonSchema>(self, example: &Value) -> Self {
        let is_required = example.as_object().is_some_and(|fields| !fields.is_empty());
        let content = json!({"schema": self.schemas.subschema_for::<B>(), "example": example});
        self.spec["requestBody"] = json!({"required": is_required, "content": {"application/json": content}});
        self
    }

    /// Describes a 200 response with a JSON body.
    pub(super) fn responds<A: JsonSchema>(self, example: &Value) -> Self {
        let schema = json!(self.schemas.subschema_for::<A>());
        self.responds_as("application/json", &json!({"schema": schema, "example": example}))
    }

    /// Describes a 200 response of any media type.
    pub(super) fn responds_as(self, media_type: &str, content: &Value) -> Self {
        self.spec["responses"]["200"] = json!({"description": "Done.", "content": {media_type: content}});
        self
    }

    /// Describes a 503 response with the same body as the 200.
    pub(super) fn responds_unready(self) {
        let mut response = self.spec["responses"]["200"].clone();
        response["description"] = json!("The node is not ready: see `reason`.");
        self.spec["responses"]["503"] = response;
    }

    /// Describes these errors, and those that any route may return.
    pub(super) fn fails_with(self, codes: &[ErrorCode]) {
        let schema = json!(self.schemas.subschema_for::<ErrorBody>());
        for &code in codes.iter().chain(&COMMON_ERRORS) {
            let response = &mut self.spec["responses"][code.http_status().to_string()];
            let line = format!("`{code}`: {}", code.about());
            let known = response["description"].as_str().map(|known| format!("{known}\n\n"));
            response["description"] = Value::from(known.unwrap_or_default() + &line);
            let content = &mut response["content"]["application/json"];
            content["schema"] = schema.clone();
            content["examples"][code.as_str()] = json!({"value": ErrorBody::from(code)});
        }
    }
}

async fn not_found<N: Node>(State(shared): State<Arc<Shared<N>>>, request: Request) -> HttpResult {
    if is_browser_at_root(&request) {
        // The URL is relative, so that it works behind a proxy with a path prefix.
        return Ok(Redirect::temporary("ui").into_response());
    }
    let advice = if request.uri().path().contains("/lock") {
        "A lock's name is not part of the path: use GET /v1/locks/list, GET /v1/locks/get?name=NAME or \
         POST /v1/locks/acquire"
    } else {
        "The web page is at /ui"
    };
    let message =
        format!("there is no such path: {DOCUMENT_PATH} lists all paths, and /readyz is the health check. {advice}");
    let error = ErrorBody::new(ErrorCode::NotFound, message);
    Err(check_site_and_cluster(&shared, &request).err().unwrap_or(error).into())
}

/// Only browsers are led to the web page. A health check of `/` would take the redirect for a sign of health.
fn is_browser_at_root(request: &Request) -> bool {
    let accepted = request.headers().get(ACCEPT).and_then(|types| types.to_str().ok()).unwrap_or_default();
    request.uri().path() == "/"
        && matches!(*request.method(), Method::GET | Method::HEAD)
        && accepted.contains("text/html")
}
