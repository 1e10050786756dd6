//! Checks that the former names of access, usage and guardrail commands parse to the same commands as the current ones.

use crate::Command;
use crate::TopLevelCommand;
use crate::key::KeyCommand;
use crate::users::{TeamCommand, UserCommand};
use clap::Parser;
use serde_json::json;

fn parse(line: &str) -> Result<TopLevelCommand, clap::Error> {
    Command::try_parse_from(std::iter::once("gateway").chain(line.split(' '))).map(|command| command.run)
}

#[test]
fn former_subcommands_and_flags_parse_like_the_current_ones() {
    for (former, current) in [
        ("user remove ann", "user delete ann"),
        ("team remove search", "team delete search"),
        ("profile remove chat", "profile delete chat"),
        ("key list --taken-over", "key list --imported"),
        ("key end-taken-over --on 2027-03-31", "key expire-imported --on 2027-03-31"),
        ("key update a --people-by user --people-profile b", "key update a --end-user-from user --end-user-profile b"),
        ("me new-key a --expires-in 30d", "me create-key a --expires 30d"),
        ("me renew-key a", "me rotate-key a"),
        ("me end-key a", "me revoke-key a"),
        ("marketplace renew-key", "marketplace rotate-key"),
        (
            "marketplace publish m --input-usd-per-million 1 --output-usd-per-million 2",
            "marketplace publish m --input-price 1 --output-price 2",
        ),
        ("firewall remove email", "guardrail delete email"),
        ("firewall stats --since 2026-11-01 --until 2026-12-01", "guardrail stats --from 2026-11-01 --to 2026-12-01"),
        ("time-rule remove night", "schedule delete night"),
        ("damage --limit team:a --repair", "impact --limit team:a --refund"),
        ("bench --dialect anthropic", "bench --api-format anthropic"),
    ] {
        assert_eq!(format!("{:?}", parse(former).unwrap()), format!("{:?}", parse(current).unwrap()), "{former}");
    }
}

#[test]
fn a_new_name_is_positional_or_follows_the_former_flag() {
    for arguments in ["create app", "create --name app"] {
        let Ok(TopLevelCommand::Key { run: KeyCommand::Create(key) }) = parse(&format!("key {arguments}")) else {
            panic!("key {arguments}")
        };
        assert_eq!(serde_json::to_value(key.into_request()).unwrap(), json!({ "name": "app" }));
        let Ok(TopLevelCommand::User { run: UserCommand::Create(user) }) = parse(&format!("user {arguments}")) else {
            panic!("user {arguments}")
        };
        assert_eq!(serde_json::to_value(user.into_request()).unwrap(), json!({ "name": "app" }));
        let Ok(TopLevelCommand::Team { run: TeamCommand::Create(team) }) = parse(&format!("team {arguments}")) else {
            panic!("team {arguments}")
        };
        assert_eq!(serde_json::to_value(team.into_request()).unwrap(), json!({ "name": "app" }));
    }
}

#[test]
fn a_new_name_is_required_exactly_once() {
    for line in ["key create", "key create a --name b", "user create", "team create a --name b"] {
        assert!(parse(line).is_err(), "{line}");
    }
}
