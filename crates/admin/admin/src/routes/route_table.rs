//! The admin API's part of the route table. The OpenAPI document is generated from it, and [`super::all_routes`] adds the other routes.

use super::people::{Teams, Users};
use super::route::{Kind, Route, route};
use super::{
    advice, alerts, batches, bills, builtin_prices, caches, cluster, config, corrections, damage, database, doctor,
    events, extras, firewall, firewall_stats, keys, marketplace, models, people, pools, preview, price_import,
    price_updates, prices, profiles, quotas, replicas, routing, sessions, spent_elsewhere, target_keys, time_rules,
    usage, why,
};
use axum::routing::{delete, get, patch, post, put};
use ledger::model::QuotaKind;
use store::identity::quota_name;
use store::prices::OPTIONAL_PRICES;

/// The table.
pub(super) fn routes() -> Vec<Route> {
    use Kind::{Flag, Objects, Signed, Table, Text, Texts, Whole};
    const KEY: [(&str, Kind); 16] = [
        ("allowed_ips", Texts),
        ("name", Text),
        ("people_by", Text),
        ("people_profile", Text),
        ("tier", Text),
        ("priority", Whole),
        ("priority_ceiling", Whole),
        ("user", Text),
        ("team", Text),
        ("scopes", Texts),
        ("models", Texts),
        ("tag", Text),
        ("expires_in_s", Whole),
        ("expires_on", Text),
        ("profile", Text),
        ("suspended", Flag),
    ];
    const POOL: [(&str, Kind); 13] = [
        ("version", Whole),
        ("tokens_per_sec", Whole),
        ("tokens_per_min", Whole),
        ("rps", Whole),
        ("rpm", Whole),
        ("concurrent", Whole),
        ("context", Whole),
        ("burst_tokens", Whole),
        ("burst_requests", Whole),
        ("input_tokens_per_min", Whole),
        ("output_tokens_per_min", Whole),
        ("degraded_mode", Text),
        ("keep", Flag),
    ];
    let quotas = QuotaKind::ALL.map(|kind| (quota_name(kind), Whole));
    const PERIOD: [(&str, Kind); 4] = [("from", Text), ("to", Text), ("month", Text), ("through", Text)];
    let price = [
        ("dry_run", Flag),
        ("input_nano_usd_per_1k", Whole),
        ("output_nano_usd_per_1k", Whole),
        ("cached_input_nano_usd_per_1k", Whole),
        ("cache_write_nano_usd_per_1k", Whole),
        ("cache_write_1h_nano_usd_per_1k", Whole),
        ("free", Flag),
        ("rates", Objects),
        ("images", Objects),
        ("from", Text),
    ];
    let price: Vec<_> = price.into_iter().chain(OPTIONAL_PRICES.iter().map(|field| (field.name, Whole))).collect();
    const RULE: [(&str, Kind); 25] = [
        ("for", Text),
        ("mode", Text),
        ("pattern", Text),
        ("longest", Whole),
        ("words", Texts),
        ("guardrail", Text),
        ("presidio", Text),
        ("names", Text),
        ("prompt_shields", Text),
        ("bedrock_guardrail", Text),
        ("openai_moderation", Text),
        ("guardrail_version", Text),
        ("service_url", Text),
        ("new_characters_max", Whole),
        ("beyond", Text),
        ("service_key", Text),
        ("deadline_ms", Whole),
        ("send_identity", Flag),
        ("language", Text),
        ("entities", Texts),
        ("score_percent_min", Whole),
        ("near", Texts),
        ("allow", Texts),
        ("looks_at", Text),
        ("unreadable", Text),
    ];
    const USER: [(&str, Kind); 7] = [
        ("name", Text),
        ("email", Text),
        ("role", Text),
        ("team", Text),
        ("tag", Text),
        ("profile", Text),
        ("suspended", Flag),
    ];
    const TEAM: [(&str, Kind); 10] = [
        ("allowed_ips", Texts),
        ("name", Text),
        ("tag", Text),
        ("profile", Text),
        ("suspended", Flag),
        ("member_profile", Text),
        ("member_models", Texts),
        ("member_priority", Whole),
        ("member_keys", Whole),
        ("regions", Texts),
    ];
    const TIME: [(&str, Kind); 3] = [("last_s", Whole), ("from", Text), ("to", Text)];
    let damaged = [&TIME[..], &[("limit", Text), ("key", Text)]].concat();
    let (version, keep) = (("version", Whole), ("keep", Flag));
    vec![
        route("get", "/keys", "list keys", get(keys::list)).lead().query(&[
            ("revoked", Flag),
            ("after", Text),
            ("find", Text),
            ("used", Flag),
        ]),
        route("post", "/keys", "make a key; it is shown once", post(keys::create)).lead().body(&KEY).limits().noted(),
        route("get", "/keys/{key}", "show a key", get(keys::show)).lead(),
        route("patch", "/keys/{key}", "change a key", patch(keys::update))
            .lead()
            .body(&[&KEY[..], &[version, keep]].concat())
            .limits()
            .noted(),
        route("delete", "/keys/{key}", "revoke a key, for ever", delete(keys::revoke)).lead().noted(),
        route(
            "post",
            "/keys/{key}/rotate",
            "give a key a new secret; the old one is good for a while",
            post(keys::rotate),
        )
        .lead()
        .body(&[("overlap_s", Whole)])
        .noted(),
        route("get", "/users", "list users", get(people::list::<Users>)).lead().query(&[
            ("after", Text),
            ("find", Text),
            ("used", Flag),
        ]),
        route("post", "/users", "make a user", post(people::create::<Users>)).lead().body(&USER).limits().noted(),
        route("put", "/users", "make the users of a list, all or nobody", put(people::import_users))
            .body(&[("users", Objects), ("dry_run", Flag)])
            .noted(),
        route("get", "/users/{user}", "show a user", get(people::show::<Users>)).lead(),
        route("patch", "/users/{user}", "change a user", patch(people::update::<Users>))
            .lead()
            .body(&[&USER[..], &[version, keep]].concat())
            .limits()
            .noted(),
        route("delete", "/users/{user}", "remove a user with all keys, for ever", delete(people::remove::<Users>))
            .lead()
            .noted(),
        route("get", "/users/{user}/keys", "the keys that stop with a user, and those that stay", get(people::keys_of))
            .lead(),
        route(
            "post",
            "/users/{user}/forget",
            "remove a user, and take the name out of all records",
            post(people::forget),
        )
        .root()
        .noted(),
        route("post", "/users/{user}/unlink", "unlink a user from its identity provider account", post(people::unlink))
            .root()
            .noted(),
        route("get", "/teams", "list teams", get(people::list::<Teams>)).lead_and_money().query(&[
            ("after", Text),
            ("find", Text),
            ("used", Flag),
        ]),
        route("post", "/teams", "make a team", post(people::create::<Teams>)).body(&TEAM).limits().noted(),
        route("get", "/teams/{team}", "show a team", get(people::show::<Teams>)).lead_and_money(),
        route("patch", "/teams/{team}", "change a team", patch(people::update::<Teams>))
            .body(&[&TEAM[..], &[version, keep]].concat())
            .limits()
            .noted(),
        route("delete", "/teams/{team}", "remove a team with all keys, for ever", delete(people::remove::<Teams>))
            .root()
            .noted(),
        route(
            "put",
            "/people",
            "bring people, teams and keys in line with a sheet, or another gateway",
            put(people::sync),
        )
        .body(&[
            ("from", Text),
            ("teams", Objects),
            ("users", Objects),
            ("keys", Objects),
            ("suspend_missing", Flag),
            ("dry_run", Flag),
        ])
        .noted(),
        route("put", "/spent-elsewhere", "count what was spent at another gateway", put(spent_elsewhere::count))
            .body(&[("rows", Objects)])
            .root()
            .noted(),
        route("put", "/used-elsewhere", "show in reports what was used at another gateway", put(spent_elsewhere::used))
            .body(&[("from", Text), ("rows", Objects)])
            .root()
            .note("usage.elsewhere"),
        route(
            "get",
            "/profiles",
            "sets of limits that many have in common, and how many have them",
            get(profiles::list),
        )
        .lead(),
        route("put", "/profiles/{profile}", "set a profile, and the limits of all who have it", put(profiles::set))
            .body(&[("allowed_ips", Texts)])
            .limits()
            .noted(),
        route("delete", "/profiles/{profile}", "remove a profile that nobody has", delete(profiles::remove)).noted(),
        route("get", "/database", "which database each node uses", get(database::show)),
        route("get", "/audit", "who changed what, the latest first", get(people::audit)).query(&[("before", Whole)]),
        route("get", "/usage", "usage rows, in pages or all of them", get(usage::rows)).money().query(
            &[
                &PERIOD[..],
                &[
                    ("after", Text),
                    ("limit", Whole),
                    ("format", Text),
                    ("latest", Flag),
                    ("key", Text),
                    ("model", Text),
                ],
            ]
            .concat(),
        ),
        route(
            "get",
            "/usage/summary",
            "usage by key, user, team, model, provider, tag, session, day or month, or several of them",
            get(usage::summary),
        )
        .lead_and_money()
        .query(
            &[
                &PERIOD[..],
                &[
                    ("by", Text),
                    ("format", Text),
                    ("key", Text),
                    ("user", Text),
                    ("team", Text),
                    ("model", Text),
                    ("provider", Text),
                    ("tag", Text),
                    ("top", Whole),
                ],
            ]
            .concat(),
        ),
        route("get", "/usage/verify", "rows held against the ledger's totals", get(usage::verify)).money(),
        route(
            "get",
            "/usage/corrections",
            "what prices from a past day have changed, and what is closed",
            get(corrections::list),
        )
        .money(),
        route("put", "/usage/closed", "close a month and all before it, for ever", put(corrections::close))
            .money()
            .body(&[("month", Text)])
            .note("usage.close"),
        route("post", "/usage/reconcile", "where a provider's bill differs, and why", post(bills::compare))
            .money()
            .body(&[("vendor", Text), ("providers", Texts), ("time_zone", Text), ("lines", Objects)])
            .looks(),
        route("get", "/usage/{request}", "the calls of a request, by the id in its answer", get(usage::calls)),
        route("get", "/firewall/stats", "what firewall rules found, by what they did", get(firewall_stats::stats))
            .query(&[("since", Text), ("until", Text), ("by", Text)]),
        route("get", "/models", "models that are served, and where each is from", get(models::list)),
        route("get", "/models/{*model}", "show a model, without its keys", get(models::show)),
        route("put", "/models/{*model}", "add a model on all nodes, or change what is set of it", put(models::set))
            .body(&[
                ("new", Flag),
                ("over_file", Flag),
                ("untested", Flag),
                ("set", Table),
                ("target", Table),
                ("without_target", Text),
                version,
            ])
            .root()
            .secret()
            .noted(),
        route("post", "/models/{*model}", "ask each target of a model, and say what works", post(models::test)).noted(),
        route("delete", "/models/{*model}", "remove a model that was added", delete(models::remove)).root().noted(),
        route("put", "/aliases/{*alias}", "have another name stand for a model", put(models::set_alias))
            .body(&[("model", Text), ("over_file", Flag)])
            .noted(),
        route("delete", "/aliases/{*alias}", "remove an alias that was added", delete(models::remove_alias)).noted(),
        route("get", "/config", "all that was added to the nodes' files, without keys", get(config::export))
            .query(&[("omitted_keys", Flag)]),
        route("get", "/config/history", "what changed, the latest first", get(config::history)),
        route("put", "/config", "put all that was added in force anew, whole or not at all", put(config::apply))
            .body(&[("models", Table), ("aliases", Table), ("dry_run", Flag), version])
            .root()
            .secret()
            .noted(),
        route("post", "/config/rollback", "go back to a version", post(config::rollback))
            .body(&[("to", Whole), ("dry_run", Flag)])
            .root()
            .noted(),
        route("get", "/pools", "list pools", get(pools::list)).query(&[("stale", Flag)]),
        route("get", "/pools/{*model}", "show a pool", get(pools::show)).query(&[("stale", Flag)]),
        route("put", "/pools/{*model}", "set limits of a pool", put(pools::set)).body(&POOL).note("pool.set"),
        route("delete", "/pools/{*model}", "remove the limits of a pool", delete(pools::remove)).note("pool.remove"),
        route("get", "/quotas", "scopes of whose quotas something is used", get(quotas::list))
            .money()
            .query(&[("after", Text), ("near", Whole)]),
        route("get", "/quotas/{scope}", "quotas of key:NAME, user:NAME or team:NAME", get(quotas::show))
            .lead_and_money(),
        route("get", "/extras", "who has more of a quota for a while", get(extras::list)).money(),
        route("put", "/quotas/{scope}/extra", "give more of a quota until a moment", put(extras::give))
            .lead()
            .body(&[("quota", Text), ("amount", Whole), ("until", Text), ("on_top", Flag)])
            .noted(),
        route("put", "/quotas/{scope}", "set quotas; what is not named stays", put(quotas::set))
            .lead()
            .body(
                &[&quotas[..], &[("soft_quotas", Texts), ("time_zone", Text), ("models", Texts), version, keep]]
                    .concat(),
            )
            .noted(),
        route("post", "/quotas/{scope}/adjust", "correct what is used of a quota", post(quotas::adjust))
            .body(&[("quota", Text), ("delta", Signed)])
            .noted(),
        route("get", "/sessions", "runs of agents, and what they have used", get(sessions::list))
            .query(&[("key", Text), ("after", Text)]),
        route("get", "/sessions/{*session}", "show a session, by its id or name", get(sessions::show))
            .query(&[("key", Text)]),
        route("put", "/sessions/{*session}", "let a session go on, with so much more", put(sessions::extend))
            .query(&[("key", Text)])
            .body(&[("tokens", Whole), ("budget_nano_usd", Whole)])
            .note("session.extend"),
        route("delete", "/sessions/{*session}", "stop a session: all its requests are refused", delete(sessions::stop))
            .query(&[("key", Text)])
            .note("session.stop"),
        route("get", "/replicas", "the replicas of all models that have any", get(replicas::list)),
        route("get", "/replicas/{*model}", "the replicas of a model, its shares and its bookings", get(replicas::show)),
        route("put", "/guarantees/{*model}", "give a team a part of a model, or book one", put(replicas::guarantee))
            .body(&[("team", Text), ("percent", Whole), ("from", Text), ("until", Text)])
            .note("guarantee.set"),
        route("get", "/batches", "batches of all keys, the latest first", get(batches::list)).query(&[("after", Text)]),
        route("delete", "/batches/{batch}", "cancel a batch: no further line starts", delete(batches::cancel))
            .note("batch.cancel"),
        route("get", "/caches", "keys and teams that get stored answers", get(caches::list)),
        route(
            "put",
            "/caches/{scope}",
            "give a key or a team an answer cache, or change it; it begins empty",
            put(caches::set),
        )
        .body(&[("ttl_s", Whole), ("price_percent", Whole), ("models", Texts)])
        .note("cache.set"),
        route("delete", "/caches/{scope}", "turn an answer cache off", delete(caches::remove)).note("cache.remove"),
        route("delete", "/caches/{scope}/answers", "clear an answer cache", delete(caches::clear)).note("cache.clear"),
        route("get", "/prices", "what tokens cost, by model or pool", get(prices::list)).money(),
        route("put", "/prices", "set the prices of a catalogue; those that people set stay", put(price_import::import))
            .body(&[("prices", Objects), ("replace", Flag), ("dry_run", Flag)])
            .noted(),
        route("put", "/prices/{*model}", "set the price of a model", put(prices::set)).body(&price).noted(),
        route("delete", "/prices/{*model}", "forget the prices of a model", delete(prices::remove)).noted(),
        route("get", "/builtin-prices", "show whether the built-in list prices apply", get(builtin_prices::show))
            .money(),
        route("put", "/builtin-prices", "enable or disable the built-in list prices", put(builtin_prices::set))
            .body(&[("enabled", Flag)])
            .noted(),
        route("post", "/price-updates", "compare prices with the configured catalogue now", post(price_updates::now))
            .body(&[("accept", Flag)])
            .noted(),
        route("get", "/circuits", "the circuit of every target", get(routing::list)),
        route("get", "/circuits/{*target}", "show a circuit", get(routing::show)),
        route("put", "/circuits/{*target}", "open or close a circuit by hand", put(routing::set))
            .body(&[("state", Text)])
            .note("circuit.set"),
        route(
            "get",
            "/target-keys",
            "keys of targets that were set by command, and who has them",
            get(target_keys::list),
        ),
        route("put", "/target-keys/{*target}", "replace the key of a target on all nodes", put(target_keys::set))
            .body(&[("key", Text), ("only", Flag), ("untested", Flag)])
            .root()
            .secret()
            .note("target_key.set"),
        route("delete", "/target-keys/{*target}", "go back to the configured key", delete(target_keys::unset))
            .query(&[("only", Flag), ("untested", Flag)])
            .root()
            .note("target_key.unset"),
        route("get", "/firewall", "the rules of the firewall, and the nodes that go by them", get(firewall::list)),
        route("put", "/firewall/rules/{rule}", "set a rule; what is not named stays", put(firewall::set))
            .body(&[&RULE[..], &[version]].concat())
            .noted(),
        route(
            "delete",
            "/firewall/rules/{rule}",
            "remove a rule, or what was set of a built-in one",
            delete(firewall::remove),
        )
        .noted(),
        route("put", "/firewall/settings", "set what concerns all rules", put(firewall::settings))
            .body(&[
                ("unreadable", Text),
                ("trusted_tools", Texts),
                ("coding_agent", Text),
                ("no_coding_agent", Text),
                version,
            ])
            .noted(),
        route("post", "/firewall/undo", "go back to the rules before the last change", post(firewall::undo))
            .body(&[version])
            .noted(),
        route(
            "post",
            "/firewall/test",
            "what the rules find in a text; nothing of it is kept",
            post(firewall::try_text),
        )
        .body(&[("text", Text), ("as", Text), ("rules", Objects)])
        .looks(),
        route("get", "/time-rules", "rules by time, and what is in force", get(time_rules::list)),
        route("get", "/time-rules/{rule}", "show a rule by time", get(time_rules::show)),
        route("put", "/time-rules/{rule}", "set a rule by time; what is not named stays", put(time_rules::set))
            .body(&[("days", Texts), ("from", Text), ("to", Text), ("time_zone", Text), ("set", Objects)])
            .note("time_rule.set"),
        route("delete", "/time-rules/{rule}", "remove a rule by time", delete(time_rules::remove))
            .note("time_rule.remove"),
        route("get", "/routes/{*model}", "what would happen to a request for a model", get(routing::explain)),
        route("get", "/events", "the log, as it grows", get(events::since)).query(&[
            ("from", Whole),
            ("last", Whole),
            ("wait_ms", Whole),
        ]),
        route("get", "/events/{index}", "the ledger as it was at an index, or at a moment", get(events::at)),
        route("get", "/doctor", "what is wrong, whom it hits, and what to do", get(doctor::findings)),
        route("post", "/alerts/test", "send an alert and a heartbeat, and say what came back", post(alerts::test))
            .looks(),
        route(
            "get",
            "/refusals",
            "requests that this node refused lately, or with all_nodes every node",
            get(doctor::refusals),
        )
        .query(&[("id", Text), ("key", Text), ("reason", Text), ("limit", Whole), ("all_nodes", Flag)]),
        route(
            "get",
            "/activity",
            "who holds capacity, who waits and who is refused most: here, or with all_nodes anywhere",
            get(doctor::activity),
        )
        .query(&[("all_nodes", Flag)]),
        route(
            "get",
            "/why",
            "what was decided of a request, and why: by its id, or by a key and a time",
            get(why::story),
        )
        .lead()
        .query(&[("id", Text), ("key", Text), ("at", Text)]),
        route(
            "post",
            "/preview",
            "what changes of limits would have done to recorded requests",
            post(preview::preview),
        )
        .lead()
        .body(&[&TIME[..], &[("changes", Objects), ("requests_max", Whole)]].concat())
        .looks(),
        route("get", "/advice", "limits that never bind or bind daily, and what would help", get(advice::advice))
            .query(&[&TIME[..], &[("requests_max", Whole)]].concat()),
        route("get", "/damage", "who was refused or charged under a limit", get(damage::show)).query(&damaged),
        route("post", "/damage", "give back to open quotas what was charged under a limit", post(damage::repair))
            .body(&damaged)
            .noted(),
        route("get", "/telemetry", "what the makers of the gateway are told", get(cluster::telemetry)),
        route(
            "get",
            "/marketplace",
            "what was agreed with the marketplace, and what is on sale",
            get(marketplace::show),
        ),
        route("post", "/marketplace/account", "make an account at the marketplace", post(marketplace::sign_up))
            .body(&[("terms", Text), ("email", Text), ("name", Text), ("id", Text), ("code", Text)])
            .root()
            .note("marketplace.account"),
        route("post", "/marketplace/account/key", "give the account another key", post(marketplace::renew_key))
            .root()
            .note("marketplace.key"),
        route("put", "/marketplace/agreement", "agree to buy or to sell, or say no", put(marketplace::agree))
            .body(&[("buying", Flag), ("selling", Flag), ("terms", Text)])
            .root()
            .note("marketplace.agree"),
        route(
            "put",
            "/marketplace/access/{scope}",
            "say which suppliers a key or a team may reach",
            put(marketplace::allow),
        )
        .body(&[("external_suppliers", Texts)])
        .note("marketplace.allow"),
        route("put", "/marketplace/pools/{*pool}", "sell what a pool has to spare", put(marketplace::publish))
            .body(&[
                ("input_usd_per_million", Text),
                ("output_usd_per_million", Text),
                ("region", Text),
                ("share_percent", Whole),
                ("tokens_per_sec", Whole),
            ])
            .root()
            .note("marketplace.publish"),
        route("delete", "/marketplace/pools/{*pool}", "sell a pool no longer", delete(marketplace::unpublish))
            .root()
            .note("marketplace.unpublish"),
        route("get", "/marketplace/suppliers/{*model}", "who serves a model now", get(marketplace::suppliers)),
        route("get", "/marketplace/spend", "what was bought and sold, by day", get(marketplace::spend)).money(),
        route("get", "/cluster", "the group of nodes", get(cluster::status)).query(&[("thorough", Flag)]),
        route("get", "/cluster/backup", "the ledger in one file, as this node has it", get(cluster::backup))
            .query(&[("whole", Flag)])
            .root(),
        route("post", "/cluster/members", "take a node in, without a vote yet", post(cluster::add))
            .body(&[("id", Whole), ("addr", Text)])
            .root()
            .note("cluster.add"),
        route("delete", "/cluster/members/{id}", "take a member out", delete(cluster::remove))
            .root()
            .note("cluster.remove"),
        route("post", "/cluster/members/{id}/promote", "give a learner a vote", post(cluster::promote))
            .root()
            .note("cluster.promote"),
        route("put", "/cluster/members/{id}/drain", "have a node take nothing new to keep", put(cluster::drain))
            .root()
            .note("cluster.drain"),
        route("delete", "/cluster/members/{id}/drain", "have a node take part again", delete(cluster::undrain))
            .root()
            .note("cluster.undrain"),
        route("post", "/cluster/members/{id}/fence", "free at once what a dead node held", post(cluster::fence))
            .root()
            .note("cluster.fence"),
        route("post", "/cluster/upgrade", "use what all builds of the group know", post(cluster::finalize)).root(),
        route("post", "/cluster/leader", "have another voter lead", post(cluster::transfer))
            .body(&[("id", Whole)])
            .root()
            .note("cluster.transfer"),
    ]
}
