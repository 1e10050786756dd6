//! A client for the admin API and metrics: keys, limits, usage records and cluster state.

use crate::db::{ADMIN_KEY, Node};
use crate::history::{NodeState, Outcome, Register, Row, Tenant, Value as Held};
use anyhow::Context;
use serde_json::Value;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const RETRY_DELAY: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum time for retrying an admin API read that returns 503. The database can be too busy to respond for a
/// while after it has received a backlog of writes.
const DATABASE_BUSY_TIMEOUT: Duration = Duration::from_secs(40);
const PAGE_SIZE: usize = 1_000;

/// The metrics that must be zero when a node is idle.
const OUTSTANDING_METRICS: [&str; 3] =
    ["tokligence_capacity_usage{", "tokligence_scheduling_queue_depth{", "tokligence_requests_in_flight"];

/// A newly created API key and its ID.
#[derive(Clone, Debug)]
pub(crate) struct CreatedKey {
    /// The secret that clients present.
    pub(crate) key: String,
    /// The ID of the key in the admin API.
    pub(crate) id: String,
}

/// A client for the admin API of a cluster's nodes.
#[derive(Clone, Debug)]
pub(crate) struct Admin {
    nodes: Vec<Arc<Node>>,
}

impl Admin {
    /// Creates a client for the given nodes, in order of preference.
    pub(crate) fn new(nodes: Vec<Arc<Node>>) -> Self {
        Self { nodes }
    }

    /// Sends one request to one node and returns the status and body, even if the status is an error.
    pub(crate) async fn request(
        &self,
        node: &Node,
        method: reqwest::Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(u16, Value), reqwest::Error> {
        let mut request =
            shared_client()?.request(method, format!("http://{}/api/v1/admin{path}", node.http)).bearer_auth(ADMIN_KEY);
        if let Some(body) = body {
            request = request.json(body);
        }
        let reply = request.send().await?;
        let status = reply.status().as_u16();
        let body = reply.bytes().await?;
        Ok((status, serde_json::from_slice(&body).unwrap_or_default()))
    }

    /// Sends a GET request for `path` to the first node's admin API and returns the JSON response. Retries while the
    /// node returns 503 because the database is unavailable.
    pub(crate) async fn read(&self, path: &str) -> anyhow::Result<Value> {
        let node = self.nodes.first().context("there is no node")?;
        let until = Instant::now() + DATABASE_BUSY_TIMEOUT;
        loop {
            let (status, reply) = self.request(node, reqwest::Method::GET, path, None).await?;
            if status == 200 {
                return Ok(reply);
            }
            anyhow::ensure!(status == 503 && Instant::now() < until, "{path} returned {status}: {reply}");
            sleep(RETRY_DELAY).await;
        }
    }

    /// Creates an API key.
    ///
    /// # Errors
    /// Returns an error if the request is rejected or the response contains no key.
    pub(crate) async fn create_key(&self, fields: &Value) -> anyhow::Result<CreatedKey> {
        let node = self.nodes.first().context("there is no node")?;
        self.create_key_at(node, fields).await
    }

    /// Creates an API key on a specific node.
    ///
    /// # Errors
    /// Returns an error if [`Admin::create_key`] would.
    pub(crate) async fn create_key_at(&self, node: &Node, fields: &Value) -> anyhow::Result<CreatedKey> {
        let (status, reply) = self.request(node, reqwest::Method::POST, "/keys", Some(fields)).await?;
        anyhow::ensure!((200..300).contains(&status), "cannot create a key: {status} {reply}");
        let key = find_key(&reply).with_context(|| format!("no key in {reply}"))?;
        let id = reply["id"].as_str().with_context(|| format!("no id in {reply}"))?.to_owned();
        Ok(CreatedKey { key, id })
    }

    /// Creates a user or a team with limits.
    pub(crate) async fn create_owner(&self, owner: &Tenant) -> anyhow::Result<()> {
        let node = self.nodes.first().context("there is no node")?;
        let mut fields = serde_json::json!({"name": owner.name});
        set_limits(&mut fields, owner);
        if let Some(parent) = &owner.parent {
            fields["parent"] = parent.as_str().into();
        }
        let (status, reply) =
            self.request(node, reqwest::Method::POST, &format!("/{}s", owner.kind), Some(&fields)).await?;
        anyhow::ensure!((200..300).contains(&status), "cannot create {}: {status} {reply}", owner.title());
        Ok(())
    }

    /// Adjusts the daily token usage of the API key `key` by `delta` tokens, through the admin API of `node`. A
    /// negative `delta` refunds tokens.
    pub(crate) async fn adjust_usage(&self, node: &Node, key: &str, delta: i64) -> Outcome {
        let body = serde_json::json!({"quota": "tokens_per_day", "delta": delta});
        self.write(node, reqwest::Method::POST, &format!("/quotas/key:{key}/adjust"), Some(&body)).await
    }

    /// Moves `team` below `parent` through the admin API of `node`.
    pub(crate) async fn move_team(&self, node: &Node, team: &str, parent: &str) -> Outcome {
        let body = serde_json::json!({"parent": parent});
        self.write(node, reqwest::Method::PATCH, &format!("/teams/{team}"), Some(&body)).await
    }

    /// Revokes the API key with the ID `id` through the admin API of `node`.
    pub(crate) async fn revoke(&self, node: &Node, id: &str) -> Outcome {
        self.write(node, reqwest::Method::DELETE, &format!("/keys/{id}"), None).await
    }

    /// Sends a change whose response body is not needed, and returns whether the change took effect.
    async fn write(&self, node: &Node, method: reqwest::Method, path: &str, body: Option<&Value>) -> Outcome {
        match self.request(node, method, path, body).await {
            Ok((200..=299, _)) => Outcome::Ok(Held::Set),
            Ok((status @ 400..=499, _)) => Outcome::Fail(status.to_string()),
            Ok((status, _)) => Outcome::Unknown(status.to_string()),
            Err(error) if error.is_connect() => Outcome::Fail("not connected".to_owned()),
            Err(_) => Outcome::Unknown("interrupted".to_owned()),
        }
    }

    /// Sets the pool limit `register` to `value` through the admin API of `node`. If `version` is given, the write
    /// succeeds only if the pool's limits still have that version.
    pub(crate) async fn set_limit(
        &self,
        node: &Node,
        register: &Register,
        value: u64,
        version: Option<u64>,
    ) -> Outcome {
        let mut body = serde_json::json!({register.field.as_str(): value});
        if let Some(version) = version {
            body["version"] = version.into();
        }
        match self.request(node, reqwest::Method::PUT, &format!("/pools/{}", register.pool), Some(&body)).await {
            Ok((200, reply)) => {
                Outcome::Ok(reply["version"].as_u64().map_or(Held::Set, |version| Held::Written { version }))
            }
            Ok((412, _)) if version.is_some() => Outcome::Ok(Held::Unswapped),
            // The request was rejected because of its content, before any change was made.
            Ok((status @ 400..=499, _)) => Outcome::Fail(status.to_string()),
            Ok((status, _)) => Outcome::Unknown(status.to_string()),
            Err(error) if error.is_connect() => Outcome::Fail("not connected".to_owned()),
            Err(_) => Outcome::Unknown("interrupted".to_owned()),
        }
    }

    /// Reads one limit of a pool, and its version, from `node`. Any error is reported as `Outcome::Fail` rather than
    /// `Outcome::Unknown`, because a read has no side effects.
    pub(crate) async fn read_limit(&self, node: &Node, register: &Register) -> Outcome {
        match self.request(node, reqwest::Method::GET, &format!("/pools/{}", register.pool), None).await {
            Ok((200, reply)) => match reply["version"].as_u64() {
                Some(version) => {
                    let value = reply["limits"][register.field.as_str()].as_u64().unwrap_or(0);
                    Outcome::Ok(Held::Limit { value, version })
                }
                None => Outcome::Fail("no limits in the response".to_owned()),
            },
            Ok((status, _)) => Outcome::Fail(status.to_string()),
            Err(error) if error.is_connect() => Outcome::Fail("not connected".to_owned()),
            Err(_) => Outcome::Fail("interrupted".to_owned()),
        }
    }

    /// Returns all usage records.
    pub(crate) async fn usage_rows(&self) -> anyhow::Result<Vec<Row>> {
        let mut rows: Vec<Row> = Vec::new();
        loop {
            let after = rows.last().map_or(String::new(), |row| format!("&after={}", row.request_id));
            let path = format!("/usage?limit={PAGE_SIZE}{after}");
            let reply = self.read(&path).await?;
            let page: Vec<Row> =
                serde_json::from_value(reply["usage"].clone()).context("unexpected format of usage records")?;
            let is_last = page.len() < PAGE_SIZE;
            rows.extend(page);
            if is_last {
                return Ok(rows);
            }
        }
    }

    /// Returns a node's view of the cluster and of its own state.
    pub(crate) async fn state(&self, node: &Node) -> anyhow::Result<NodeState> {
        let (status, reply) = self.request(node, reqwest::Method::GET, "/cluster", None).await?;
        anyhow::ensure!(status == 200, "cannot read the cluster status: {status} {reply}");
        let number = |field: &str| reply[field].as_u64();
        let own_entry = reply["nodes"]
            .as_array()
            .and_then(|nodes| nodes.iter().find(|own_entry| own_entry["id"] == node.member_id()));
        Ok(NodeState {
            node: node.id,
            leader: number("leader_id")
                .and_then(|id| self.nodes.iter().find(|node| node.member_id() == id))
                .map(|node| node.id),
            term: number("term").unwrap_or(0),
            applied_index: number("applied_index").unwrap_or(0),
            digest_index: own_entry.and_then(|own_entry| own_entry["digest_index"].as_u64()).unwrap_or(0),
            digest: own_entry.and_then(|own_entry| own_entry["digest"].as_str()).map(str::to_owned),
            ..NodeState::default()
        })
    }

    /// Returns whether a load balancer would send requests to the node.
    pub(crate) async fn is_ready(&self, node: &Node) -> bool {
        let Ok(http) = shared_client() else { return false };
        http.get(format!("http://{}/health/ready", node.http)).send().await.is_ok_and(|reply| reply.status() == 200)
    }

    /// Returns the metric lines that show reserved capacity or waiting requests on a node. The list is empty if the
    /// node is idle.
    pub(crate) async fn outstanding_work(&self, node: &Node) -> anyhow::Result<Vec<String>> {
        let text = shared_client()?
            .get(format!("http://{}/metrics", node.http))
            .send()
            .await?
            .error_for_status()?
            .text()
            .await?;
        let is_outstanding = |line: &&str| {
            let is_of_interest = OUTSTANDING_METRICS.iter().any(|name| line.starts_with(name));
            is_of_interest && line.rsplit_once(' ').is_some_and(|(_, value)| value.parse() != Ok(0.0))
        };
        Ok(text.lines().filter(is_outstanding).map(str::to_owned).collect())
    }
}

/// Adds a tenant's limits to the fields of a request that creates a key, user or team.
pub(crate) fn set_limits(fields: &mut Value, tenant: &Tenant) {
    for (field, value) in [
        ("rpm", tenant.rps * 60),
        ("burst_requests", tenant.burst_requests),
        ("tpm", tenant.tokens_per_sec * 60),
        ("burst_tokens", tenant.burst_tokens),
        ("concurrency", tenant.concurrent),
        ("tokens_per_day", tenant.tokens_per_day),
        ("budget_day_nano_usd", tenant.budget_per_day),
    ] {
        fields[field] = value.into();
    }
}

/// Returns the shared HTTP client for admin requests.
///
/// The client is shared because building one reads all of the machine's root certificates. Each request opens a new
/// connection, so it never reuses a connection from before a node's restart.
fn shared_client() -> Result<&'static reqwest::Client, reqwest::Error> {
    static HTTP: OnceLock<reqwest::Client> = OnceLock::new();
    if let Some(http) = HTTP.get() {
        return Ok(http);
    }
    let http = reqwest::Client::builder().no_proxy().timeout(REQUEST_TIMEOUT).pool_max_idle_per_host(0).build()?;
    Ok(HTTP.get_or_init(|| http))
}

/// Returns the first string in the response that looks like an API key.
fn find_key(value: &Value) -> Option<String> {
    match value {
        // A key prefix, as shown in lists, is shorter than the 32 bytes of a full key.
        Value::String(text) if text.starts_with("tok_") && text.len() > 32 => Some(text.clone()),
        Value::Array(items) => items.iter().find_map(find_key),
        Value::Object(fields) => fields.values().find_map(find_key),
        _ => None,
    }
}
