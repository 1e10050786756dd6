//! Selects the parts of MCP messages that guardrails scan.

use crate::client_request::ClientRequest;
use engine::Error;
use engine::screening::{Findings, ToolData, ToolScreen};
use http::{HeaderMap, HeaderName};
use mcp_protocol::{Object, Request, Response, RpcError, header, method};

/// The methods whose requests have a `cursor`, and whose results have a `nextCursor`.
const LIST_METHODS: [&str; 3] = [method::PROMPTS_LIST, method::RESOURCES_LIST, method::RESOURCE_TEMPLATES_LIST];

/// The guardrails of one request, and their matches so far.
pub(crate) struct Guardrails {
    screen: Option<ToolScreen>,
    pub(crate) findings: Findings,
}

impl Guardrails {
    /// Finds the rules for a request. `tool` is the name under which `/mcp` lists the tool, or an empty string.
    pub(crate) fn find(client: &ClientRequest, tool: &str) -> Result<Self, Error> {
        let app = &client.node.app;
        let parts = (&*app.firewall, &app.firewall_services, &app.activity.firewall_counts);
        let screen = ToolScreen::find(parts, &client.caller, tool, client.arrival.id)?;
        Ok(Self { screen, findings: Findings::default() })
    }

    /// Returns whether no rule applies.
    pub(crate) fn is_empty(&self) -> bool {
        self.screen.is_none()
    }

    /// Screens a client's request, other than the members that only the protocol reads.
    pub(crate) async fn screen_request(&mut self, request: &mut Request) -> Result<(), Error> {
        // The gateway has verified `requestState`, and replaced it with the server's own value.
        let skipped: &[&str] = match request.method.as_str() {
            method::TOOLS_CALL | method::PROMPTS_GET => &["_meta", "requestState", "name"],
            method::COMPLETE => &["_meta", "requestState", "ref"],
            other if LIST_METHODS.contains(&other) => &["_meta", "requestState", "cursor"],
            _ => &["_meta", "requestState"],
        };
        self.screen_object(ToolData::Arguments, &mut request.params, skipped).await?;
        self.screen_object(ToolData::Arguments, &mut request.extra, &[]).await
    }

    /// Screens the headers that the gateway copies from a client's request. A header is omitted if its value cannot be
    /// decoded, or if its name had to be redacted.
    pub(crate) async fn screen_headers(&mut self, headers: HeaderMap) -> Result<HeaderMap, Error> {
        let Some(screen) = self.screen.as_ref().filter(|_| !headers.is_empty()) else { return Ok(headers) };
        let mut pairs: Vec<(String, String)> =
            headers.iter().filter_map(|(name, value)| Some((name.to_string(), header::decode(value)?))).collect();
        let json = serde_json::to_string(&pairs).map_err(|_| Error::Internal)?;
        if let Some(redacted) = screen.screen(ToolData::Arguments, &json, &mut self.findings).await? {
            pairs = serde_json::from_str(&redacted).map_err(|_| Error::Internal)?;
        }
        let mut screened = HeaderMap::new();
        for (name, text) in pairs {
            if let Some(name) = HeaderName::try_from(name).ok().filter(|name| headers.contains_key(name)) {
                screened.append(name, header::encode(&text));
            }
        }
        Ok(screened)
    }

    /// Screens the parameters and the unknown members of a notification or request that a server sends.
    pub(crate) async fn screen_interim(
        &mut self,
        name: &str,
        params: &mut Object,
        extra: &mut Object,
    ) -> Result<(), Error> {
        let skipped: &[&str] = match name {
            method::PROGRESS => &["_meta", "progressToken"],
            method::CANCELLED => &["_meta", "requestId"],
            method::ELICIT | "notifications/elicitation/complete" => &["_meta", "elicitationId"],
            _ => &["_meta"],
        };
        self.screen_object(ToolData::Result, params, skipped).await?;
        self.screen_object(ToolData::Result, extra, &[]).await
    }

    /// Screens the response to a request for the method `name`.
    pub(crate) async fn screen_response(
        &mut self,
        data: ToolData,
        name: &str,
        response: &mut Response,
    ) -> Result<(), Error> {
        if self.screen.is_none() {
            return Ok(());
        }
        match &mut response.outcome {
            Ok(result) => {
                let mut skipped = vec!["_meta"];
                let is_known = |kind: String| kind == "complete" || kind == "input_required";
                skipped.extend(result.string("resultType").is_some_and(is_known).then_some("resultType"));
                // The client receives a server's state only in encrypted form.
                let has_state = data == ToolData::Result && result.string("requestState").is_some();
                skipped.extend(has_state.then_some("requestState"));
                skipped.extend(LIST_METHODS.contains(&name).then_some("nextCursor"));
                self.screen_object(data, result, &skipped).await?;
            }
            Err(RpcError { message, extra, .. }) => {
                extra.set("message", message);
                self.screen_object(data, extra, &[]).await?;
                *message = extra.string("message").unwrap_or_default();
                extra.remove("message");
            }
        }
        self.screen_object(data, &mut response.extra, &[]).await
    }

    /// Returns the screened JSON value `json` as content capture stores it.
    pub(crate) async fn redact_for_capture(&self, data: ToolData, json: String) -> String {
        let Some(screen) = &self.screen else { return json };
        let redacted = screen.redact_for_capture(data, &json).await;
        redacted.unwrap_or(json)
    }

    /// Screens all members of `object`, known or not, except for `skipped`. Redacting those would break the exchange.
    async fn screen_object(&mut self, data: ToolData, object: &mut Object, skipped: &[&str]) -> Result<(), Error> {
        let Some(screen) = &self.screen else { return Ok(()) };
        let kept: Vec<_> = skipped.iter().filter_map(|name| Some((*name, object.remove(name)?))).collect();
        if !object.is_empty()
            && let Some(redacted) = screen.screen(data, &object.to_json(), &mut self.findings).await?
        {
            *object = Object::parse(&redacted).map_err(|_| Error::Internal)?;
        }
        kept.into_iter().for_each(|(name, value)| object.set_raw(name, value));
        Ok(())
    }
}
