//! Tests that forgetting a user covers every store that can hold their data.

use crate::batches::{create, lines, wait_for_end};
use crate::command::{cli_json, gateway, output_text};
use crate::rig::{app, client_with, sized_body, usage_rows, wait_until};
use crate::stores::Stores;
use gateway_config::encryption;
use reqwest::Method;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;
use store::db::Database;
use store::db::sql::{dynamic_sql, sql};
use store::personal_data::{DATA_STORES, Treatment};
use support::{ChatReply, GatewayClient, Reply, Script, TestApp};

const EMAIL: &str = "zenobia@example.com";

async fn open_sqlite(app: &TestApp) -> Database {
    Database::open(&format!("sqlite:{}", app.gateway.data_dir().join("identity.db").display())).await.unwrap()
}

async fn names_from(database: &Database, query: String) -> BTreeSet<String> {
    database.fetch_all(dynamic_sql(query)).await.unwrap().iter().map(|row| row.text("name").unwrap()).collect()
}

async fn table_names(database: &Database) -> BTreeSet<String> {
    let query = match database.is_postgres() {
        true => "SELECT tablename::text AS name FROM pg_tables WHERE schemaname = current_schema()",
        false => "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite%'",
    };
    names_from(database, query.to_owned()).await
}

async fn count_rows(database: &Database, from: &str) -> usize {
    database.fetch_all(dynamic_sql(format!("SELECT 1 AS one FROM {from}"))).await.unwrap().len()
}

/// Returns the decrypted values of `table` as one lowercase text.
async fn decrypted_values(database: &Database, table: &str) -> String {
    let hex = |column| {
        if database.is_postgres() { format!("encode({column}, 'hex')") } else { format!("lower(hex({column}))") }
    };
    let (context, columns) = match table {
        "responses" => ("id".to_owned(), vec!["input".to_owned(), "response".to_owned()]),
        "config_plan_steps" => ("plan_id || '/' || step".to_owned(), vec!["body".to_owned()]),
        "batch_files" => (hex("id"), vec!["filename".to_owned()]),
        "batches" => (hex("id"), vec![hex("terms")]),
        "batch_lines" => (hex("batch_id") + " || '/' || line", vec!["custom_id".to_owned(), hex("result")]),
        _ => return String::new(),
    };
    let mut all = String::new();
    for column in columns {
        let query = format!("SELECT {context} AS context, coalesce({column}, '') AS value FROM {table}");
        for row in database.fetch_all(dynamic_sql(query)).await.unwrap() {
            let context = row.text("context").unwrap();
            let value = row.text("value").unwrap();
            let decrypted = match hex::decode(&value) {
                Ok(bytes) => encryption::decrypt(&context, bytes).ok(),
                Err(_) => store::db::encrypted_text::decrypt_text(&context, value).map(String::into_bytes),
            };
            all += &String::from_utf8_lossy(&decrypted.expect("the node's keys are loaded"));
        }
    }
    all.to_lowercase()
}

/// Returns the tables that contain the lowercase `text` in any column, except those that are declared to keep it.
async fn tables_containing(database: &Database, text: &str) -> Vec<String> {
    let retaining = DATA_STORES.iter().filter(|store| matches!(store.treatment, Treatment::Remains { .. }));
    let retaining: Vec<&str> = retaining.flat_map(|store| store.tables).copied().collect();
    let mut found = Vec::new();
    for table in table_names(database).await.into_iter().filter(|table| !retaining.contains(&table.as_str())) {
        let condition = if database.is_postgres() {
            format!("lower(t::text) LIKE '%{text}%' OR t::text LIKE '%{}%'", hex::encode(text))
        } else {
            let columns = names_from(database, format!("SELECT name FROM pragma_table_info('{table}')")).await;
            let tests = columns.iter().map(|column| format!("lower(CAST(t.\"{column}\" AS TEXT)) LIKE '%{text}%'"));
            tests.collect::<Vec<_>>().join(" OR ")
        };
        if count_rows(database, &format!("{table} AS t WHERE {condition}")).await > 0
            || decrypted_values(database, &table).await.contains(text)
        {
            found.push(table);
        }
    }
    found
}

/// Returns whether the file at `path`, or any file below it, contains the lowercase `text`.
fn has_text(path: &Path, text: &str) -> bool {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| has_text(&entry.path(), text)),
        Err(_) => {
            // The encryption context is the file's name, which for a chunk includes its directory.
            let name = path.file_name().unwrap().display();
            let contexts =
                [name.to_string(), format!("{}/{name}", path.parent().unwrap().file_name().unwrap().display())];
            let stored = std::fs::read(path).unwrap_or_default();
            let content = contexts.iter().find_map(|context| encryption::decrypt(context, stored.clone()).ok());
            String::from_utf8_lossy(&content.unwrap_or(stored)).to_lowercase().contains(text)
        }
    }
}

async fn post(client: &GatewayClient, path: &str, headers: &[(&str, &str)], body: &Value) -> ChatReply {
    let request = client.request(Method::POST, path).json(body);
    client.send(headers.iter().fold(request, |request, (name, value)| request.header(*name, *value))).await.unwrap()
}

/// Stores a response and starts a batch for an end user. Both contain `text`.
async fn store_as_end_user(client: &GatewayClient, end_user: &str, text: &str) {
    let headers = [("x-person", end_user)];
    assert_eq!(post(client, "/v1/responses", &headers, &json!({ "model": "m", "input": text })).await.status, 200);
    let batch = json!({ "requests": [{ "custom_id": "a", "params": sized_body("m", text, 50) }] });
    assert_eq!(post(client, "/v1/messages/batches", &headers, &batch).await.status, 200);
}

fn remaining<'a>(erasure: &'a Value, store: &str) -> Option<&'a str> {
    erasure["remaining"].as_array().unwrap().iter().find(|item| item["store"] == store)?["data"].as_str()
}

/// Returns the number of requests in the request log whose tag starts with `start`.
async fn count_logged(app: &TestApp, start: &str) -> usize {
    let (_, logs) = app.client.admin(Method::GET, "/logs", None).await.unwrap();
    let tags = logs["requests"].as_array().unwrap().iter().filter_map(|entry| entry["tag"].as_str());
    tags.filter(|tag| tag.starts_with(start)).count()
}

#[tokio::test]
async fn every_table_and_data_directory_entry_is_classified_once() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    cli_json(&app.gateway, &["guardrail", "set", "email", "monitor"]).await;
    let prices = ["model", "price", "set", "m", "--input-price", "1", "--output-price", "1"];
    cli_json(&app.gateway, &prices).await;
    let body = sized_body("m", "x", 30);
    assert_eq!(app.client.chat_with(&body, &[("idempotency-key", "1")]).await.unwrap().status, 200);
    wait_for_end(&app.client, &create(&app.client, &lines(1)).await).await;

    let mut tables: Vec<&str> = DATA_STORES.iter().flat_map(|store| store.tables).copied().collect();
    tables.sort_unstable();
    let actual = table_names(&open_sqlite(&app).await).await;
    assert_eq!(Vec::from_iter(actual), tables, "classify each table in personal_data.rs");

    let entries: Vec<&str> = DATA_STORES.iter().flat_map(|store| store.entries).copied().collect();
    let actual = std::fs::read_dir(app.gateway.data_dir()).unwrap();
    let actual = actual.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut unlisted: Vec<String> = actual.chain(store::backup_files::SETTING_FILES.map(str::to_owned)).collect();
    // A file that is being replaced has a temporary suffix.
    unlisted.retain(|name| !entries.iter().any(|entry| name == entry || name.starts_with(&format!("{entry}."))));
    assert_eq!(unlisted, [""; 0], "classify these entries in personal_data.rs");

    let manual = include_str!("../../docs/reference/access-rules.md");
    for data_store in DATA_STORES {
        if let Treatment::Remains { store, .. } = data_store.treatment {
            assert!(manual.contains(&format!("| `{store}` |")), "add {store} to the manual");
        }
    }
}

/// Creates a user who has left traces in every store that the erasure covers, and returns the user's client.
async fn create_active_user(app: &TestApp) -> GatewayClient {
    let node = &app.gateway;
    cli_json(node, &["user", "create", "Zenobia Voss", "--email", EMAIL, "--role", "gateway_admin"]).await;
    let key = json!({ "name": "zenobias-laptop", "user": "Zenobia Voss", "scopes": ["chat", "admin"] });
    let client = client_with(app, key).await;
    cli_json(node, &["key", "update", "zenobias-laptop", "--allowed-ips", "127.0.0.1,203.0.113.77"]).await;
    cli_json(node, &["cache", "on", "key:zenobias-laptop"]).await;
    cli_json(node, &["cache", "off", "key:zenobias-laptop"]).await;
    let schedule = ["schedule", "set", "night", "--from", "22:00", "--to", "06:00", "--set"];
    cli_json(node, &[&schedule[..], &["user:Zenobia Voss.rpm=600"]].concat()).await;
    // Applying the export stores a plan that creates the schedule and changes the user and the key.
    let export = node.data_dir().with_extension("settings");
    std::fs::write(&export, gateway(node, &["config", "export"]).await.stdout).unwrap();
    assert_eq!(app.client.admin(Method::DELETE, "/time-rules/night", None).await.unwrap().0, 200);
    cli_json(node, &["user", "update", "Zenobia Voss", "--tpm", "900000"]).await;
    cli_json(node, &["key", "update", "zenobias-laptop", "--tpm", "900000"]).await;
    cli_json(node, &["config", "apply", export.to_str().unwrap()]).await;
    let tag = [("x-tokligence-tag", EMAIL)];
    assert_eq!(post(&client, "/v1/responses", &tag, &json!({ "model": "m", "input": "zenobia" })).await.status, 200);
    assert_eq!(client.chat_with(&sized_body("missing", "x", 30), &tag).await.unwrap().status, 404);
    usage_rows(&app.client, 1).await;
    let price = json!({ "input_nano_usd_per_1k": 1, "output_nano_usd_per_1k": 1, "from": "2020-01-01" });
    let as_admin = GatewayClient::new(&node.base_url(), client.key(), client.key());
    assert_eq!(as_admin.admin(Method::PUT, "/prices/m", Some(&price)).await.unwrap().0, 200);
    wait_for_end(&client, &create(&client, &lines(1).replace("l0", "zenobia")).await).await;
    client
}

async fn check_erasure(app: &TestApp, database: &Database) {
    let node = &app.gateway;
    crate::encryption::load_keys(node);
    let client = create_active_user(app).await;
    let chat = client_with(app, json!({ "name": "webui", "people_by": "x-person" })).await;
    store_as_end_user(&chat, "Zenobia@example.com", "zenobia").await;
    store_as_end_user(&chat, "bob@example.com", "bobsleigh").await;
    wait_until(async || count_rows(database, "batches WHERE kept_until IS NULL").await == 0).await;
    wait_until(async || count_rows(database, "usage_rejections").await > 0).await;
    wait_until(async || count_logged(app, EMAIL).await == 2).await;
    create(&client, &lines(1).replace("l0", "zenobia waits")).await;
    app.upstream.wait_in_flight(1).await;
    let before = tables_containing(database, "zenobia").await;
    for table in ["batch_lines", "config_plan_steps", "price_corrections", "responses", "usage_rejections", "users"] {
        assert!(before.iter().any(|found| found == table), "{table} is not in {before:?}");
    }
    assert_eq!(tables_containing(database, "203.0.113.77").await, ["api_keys", "audit_events", "config_plan_steps"]);

    let erasure = cli_json(node, &["user", "forget", EMAIL, "--yes"]).await;
    assert_eq!(erasure["also_erased"].as_array().unwrap().len(), 1);
    assert_eq!(remaining(&erasure, "running_batches"), Some("Canceled batches that have not ended yet (1)"));
    assert_eq!(remaining(&erasure, "name_matches"), None);
    assert_eq!([count_logged(app, EMAIL).await, count_logged(app, "forgotten ").await], [0, 2]);
    app.upstream.open();
    let files = node.data_dir().join("files");
    wait_until(async || count_rows(database, "batch_files WHERE purged_at IS NULL").await == 2).await;
    wait_until(async || count_rows(database, "batches").await == 1 && !has_text(&files, "zenobia")).await;
    for text in ["zenobia", "203.0.113.77"] {
        assert_eq!(tables_containing(database, text).await, [""; 0], "{text}");
    }
    for store in DATA_STORES.iter().filter(|store| !matches!(store.treatment, Treatment::Remains { .. })) {
        assert!(!store.entries.iter().any(|entry| has_text(&node.data_dir().join(entry), "zenobia")));
    }

    assert!(!cli_json(node, &["schedule", "list"]).await.to_string().contains("Zenobia"));

    // The other end user of the same key keeps everything.
    assert!(has_text(&files, "bobsleigh"));
    assert_eq!(tables_containing(database, "bobsleigh").await, ["responses"]);
    for (end_user, status) in [(EMAIL, 403), ("bob@example.com", 200)] {
        assert_eq!(chat.chat_with(&sized_body("m", "x", 30), &[("x-person", end_user)]).await.unwrap().status, status);
    }
}

#[tokio::test]
async fn a_forgotten_user_remains_only_in_the_listed_stores_on_both_databases() {
    let script = || Script::from(Reply::tokens(2)).on_body("waits", Reply::tokens(2).held());
    let stores = Stores::start();
    let on_postgres = stores.app().script(script()).start().await.unwrap();
    let on_sqlite = app().pool("m", |pool| pool).script(script()).start().await.unwrap();
    let postgres = Database::open(&stores.postgres.url("gateway")).await.unwrap();
    let sqlite = open_sqlite(&on_sqlite).await;
    assert_eq!(table_names(&postgres).await, table_names(&sqlite).await);
    tokio::join!(check_erasure(&on_postgres, &postgres), check_erasure(&on_sqlite, &sqlite));
}

#[tokio::test]
async fn an_address_finds_deleted_users_and_end_users_but_a_matching_name_is_only_listed() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let node = &app.gateway;
    crate::encryption::load_keys(node);
    let database = open_sqlite(&app).await;
    let chat = client_with(&app, json!({ "name": "webui" })).await;
    let body = json!({ "model": "m", "input": "hi" });
    assert_eq!(post(&chat, "/v1/responses", &[], &body).await.status, 200);
    cli_json(node, &["key", "update", "webui", "--end-user-from", "x-person"]).await;
    // The responses span more than one page.
    for end_user in [EMAIL; 17].into_iter().chain(["zenobia", "cleo@example.com"]) {
        assert_eq!(post(&chat, "/v1/responses", &[("x-person", end_user)], &body).await.status, 200);
    }
    let user = cli_json(node, &["user", "create", "Zenobia", "--email", EMAIL]).await;
    cli_json(node, &["user", "delete", "Zenobia", "--yes"]).await;
    let namesake = cli_json(node, &["user", "show", "zenobia (webui)"]).await;

    let erasure = cli_json(node, &["user", "forget", EMAIL, "--yes"]).await;
    assert_eq!((&erasure["id"], erasure["also_erased"].as_array().unwrap().len()), (&user["id"], 1));
    let expected = format!("A matching name, email address or tag in user:{}", namesake["id"].as_str().unwrap());
    assert_eq!(remaining(&erasure, "name_matches"), Some(expected.as_str()));
    assert_eq!(remaining(&erasure, "unattributed_responses"), Some("1 stored response of a chat server's key"));
    assert_eq!(count_rows(&database, "responses").await, 3);
    assert_eq!(tables_containing(&database, EMAIL).await, [""; 0]);
    let again = output_text(&gateway(node, &["user", "forget", EMAIL, "--yes"]).await);
    assert!(again.contains("Data that can remain:") && again.contains("usage journal"), "{again}");
    assert!(!gateway(node, &["user", "forget", "unknown@example.com", "--yes"]).await.status.success());

    // An address that has passed to another user no longer identifies the deleted user.
    cli_json(node, &["user", "create", "first", "--email", "cleo@example.com"]).await;
    cli_json(node, &["user", "delete", "first", "--yes"]).await;
    cli_json(node, &["user", "create", "second", "--email", "cleo@example.com"]).await;
    assert_eq!(cli_json(node, &["user", "forget", "first", "--yes"]).await["also_erased"], json!([]));
    let active =
        database.fetch_all(sql("SELECT name FROM users WHERE disabled_at IS NULL ORDER BY name")).await.unwrap();
    let active: Vec<String> = active.iter().map(|row| row.text("name").unwrap()).collect();
    assert_eq!(active, ["cleo@example.com (webui)", "second", "zenobia (webui)"]);
}

/// Returns the values of the audit log's `column` in the events that `condition` selects, oldest first.
async fn audit_column(database: &Database, column: &str, condition: &str) -> Vec<String> {
    let query = dynamic_sql(format!("SELECT {column} AS name FROM audit_events WHERE {condition} ORDER BY id"));
    database.fetch_all(query).await.unwrap().iter().map(|row| row.text("name").unwrap()).collect()
}

async fn check_shared_names(app: &TestApp, database: &Database) {
    let node = &app.gateway;
    let create_team = async |secret: &str, team: &str| {
        let client = GatewayClient::new(&node.base_url(), secret, secret);
        assert_eq!(client.admin(Method::POST, "/teams", Some(&json!({ "name": team }))).await.unwrap().0, 201);
    };
    let act_with_new_key = async |key: &str, user: &str, team: &str| {
        let client = client_with(app, json!({ "name": key, "user": user, "scopes": ["admin"] })).await;
        create_team(client.key(), team).await;
    };
    for user in ["sam", "lee"] {
        cli_json(node, &["user", "create", user, "--role", "gateway_admin"]).await;
    }
    act_with_new_key("sam", "lee", "a").await;
    act_with_new_key("ci (old)", "lee", "b").await;
    // The name `ci` passes from Lee to Sam and back, and Sam's key has a new prefix by then.
    for (user, team) in [("lee", "c"), ("sam", "d"), ("lee", "e")] {
        act_with_new_key("ci", user, team).await;
        for change in [&["cache", "on", "key:ci"][..], &["key", "rotate", "ci"], &["key", "revoke", "ci", "--yes"]] {
            cli_json(node, change).await;
        }
    }
    let before = audit_column(database, "actor", "action = 'team.create'").await;
    let key_events = async || count_rows(database, "audit_events WHERE target_id = 'key:ci'").await;
    wait_until(async || key_events().await == 3).await;

    cli_json(node, &["user", "forget", "sam", "--yes"]).await;
    let mut after = audit_column(database, "actor", "action = 'team.create'").await;
    assert!(after[3].starts_with("forgotten "), "{after:?}");
    after[3].clone_from(&before[3]);
    assert_eq!((after, key_events().await), (before, 2));

    // An address passes to another user, who also uses it as a tag.
    for (rows, user) in [(1, "j1"), (2, "j2")] {
        cli_json(node, &["user", "create", user, "--email", EMAIL]).await;
        let client = client_with(app, json!({ "name": format!("{user}-key"), "user": user })).await;
        let reply = client.chat_with(&sized_body("m", "x", 30), &[("x-tokligence-tag", EMAIL)]).await.unwrap();
        assert_eq!(reply.status, 200);
        usage_rows(&app.client, rows).await;
        if user == "j1" {
            cli_json(node, &["user", "delete", user, "--yes"]).await;
        }
    }
    wait_until(async || count_logged(app, EMAIL).await == 2).await;
    cli_json(node, &["user", "forget", "j1", "--yes"]).await;
    for table in ["usage_entries", "usage_groups"] {
        let query =
            format!("SELECT u.name FROM {table} AS t JOIN users AS u ON u.id = t.user_id WHERE t.tag = '{EMAIL}'");
        assert_eq!(Vec::from_iter(names_from(database, query).await), ["j2"], "{table}");
    }
    let logs = cli_json(node, &["logs", "--tag", EMAIL]).await;
    assert_eq!((&logs[0]["user"], &logs[1]), (&json!("j2"), &Value::Null));
}

#[tokio::test]
async fn forgetting_a_user_leaves_the_records_of_others_who_had_the_same_name_or_address() {
    let stores = Stores::start();
    let on_postgres = stores.app().start().await.unwrap();
    let on_sqlite = app().pool("m", |pool| pool).start().await.unwrap();
    let postgres = Database::open(&stores.postgres.url("gateway")).await.unwrap();
    let sqlite = open_sqlite(&on_sqlite).await;
    tokio::join!(check_shared_names(&on_postgres, &postgres), check_shared_names(&on_sqlite, &sqlite));
}

#[tokio::test]
async fn all_affected_accounts_are_listed_before_the_confirmation() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let node = &app.gateway;
    let chat = client_with(&app, json!({ "name": "webui", "people_by": "x-person" })).await;
    assert_eq!(chat.chat_with(&sized_body("m", "x", 30), &[("x-person", EMAIL)]).await.unwrap().status, 200);
    cli_json(node, &["user", "create", "old", "--email", EMAIL]).await;
    cli_json(node, &["user", "delete", "old", "--yes"]).await;
    cli_json(node, &["user", "create", "new", "--email", EMAIL]).await;

    let output = output_text(&gateway(node, &["user", "forget", "new", "--output", "json"]).await);
    let (listed, _) = output.split_once("This permanently removes these 3 accounts").expect(&output);
    for account in ["- user \"new\"", "- deleted user \"old\"", "- end user \"zenobia@example.com (webui)\""] {
        assert!(listed.contains(account), "{account}\n{output}");
    }
    assert_eq!(cli_json(node, &["user", "show", "new"]).await["email"], EMAIL);
    let unknown = output_text(&gateway(node, &["user", "forget", "unknown"]).await);
    assert!(!unknown.contains("to confirm"), "{unknown}");
}
