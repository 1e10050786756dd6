//! Suggests a command to a user who typed the words of another tool, such as `gateway get keys`. clap suggests only
//! similar spellings. A guess never runs, so it cannot become a name that scripts depend on.

use clap::Command;

/// The verbs of other tools, each with the commands that they can mean, in order of preference.
const VERBS: [(&[&str], &[&str]); 6] = [
    (&["ls", "list"], &["list", "status"]),
    (&["get", "view", "describe", "info"], &["show", "list", "status"]),
    (&["add", "new", "create"], &["create", "set"]),
    (&["edit", "set", "update"], &["update", "set"]),
    (&["rm", "remove", "del", "delete"], &["delete", "remove"]),
    (&["whoami"], &["me"]),
];

/// The nouns of the admin API, each with its command.
const NOUNS: [(&[&str], &[&str]); 4] = [
    (&["quota", "quotas"], &["budget"]),
    (&["firewall"], &["guardrail"]),
    (&["pool", "pools"], &["limits"]),
    (&["time-rule", "time-rules"], &["schedule"]),
];

/// The guesses whose command has another structure.
const PHRASES: [(&str, &str); 15] = [
    ("route explain", "model explain MODEL"),
    ("backup", "cluster backup FILE"),
    ("backup create", "cluster backup FILE"),
    ("team add-member", "user update USER --team TEAM"),
    ("team remove-member", "user update USER --team ''"),
    ("team members", "user list --team TEAM"),
    ("alert list", "alert rule list"),
    ("auth login", "login"),
    ("auth logout", "logout"),
    ("auth status", "me"),
    ("usage", "usage export --by team --since 7d"),
    ("spend", "usage export --by team --since 7d"),
    ("cost", "usage export --by team --since 7d"),
    ("requests", "logs"),
    ("version", "--version"),
];

/// The options of other tools, each with its equivalent.
const OPTIONS: [(&str, &str); 6] = [
    ("--json", "output json"),
    ("--tail", "limit"),
    ("--amount", "budget-usd"),
    ("--from", "since"),
    ("--to", "until"),
    ("--usd", "extra-usd"),
];

/// Returns the option that `unknown` probably means, without its dashes, if the command in `words` has that option.
pub(super) fn suggest_option(root: &Command, words: &[&str], unknown: &str) -> Option<&'static str> {
    let (_, option) = OPTIONS.iter().find(|(guess, _)| *guess == unknown)?;
    let command = words.iter().fold(root, |command, word| command.find_subcommand(*word).unwrap_or(command));
    let mut known = command.get_arguments().chain(root.get_arguments());
    known.any(|argument| argument.get_long() == option.split(' ').next()).then_some(option)
}

/// Returns the command that the arguments `words` probably mean, unless they already name a command.
pub(super) fn suggest(root: &Command, words: &[&str]) -> Option<String> {
    let mut words: Vec<&str> = words.iter().copied().take_while(|word| !word.starts_with('-')).collect();
    let typed = words.join(" ");
    if resolve(root, &words).is_some_and(|path| crate::help::is_within(&typed, &path)) {
        return None;
    }
    let is_typed = |(phrase, _): &&(&str, &str)| typed == *phrase || phrase.contains(' ') && typed.starts_with(phrase);
    let phrase = PHRASES.iter().find(is_typed).map(|(_, command)| (*command).to_owned());
    // kubectl puts the verb first.
    if words.len() > 1 && VERBS.iter().any(|(verbs, _)| verbs.contains(&words[0])) {
        words.swap(0, 1);
    }
    // A user can omit `model` before a group such as `price`.
    let in_model = || resolve(root.find_subcommand("model")?, &words).filter(|path| path.contains(' '));
    phrase.or_else(|| resolve(root, &words)).or_else(|| Some(format!("model {}", in_model()?)))
}

fn resolve(command: &Command, words: &[&str]) -> Option<String> {
    let word = match words {
        [] | ["get"] => "list",
        [word, ..] => word,
    };
    let synonyms = VERBS.iter().chain(&NOUNS);
    let meanings = synonyms.filter(|(guesses, _)| guesses.contains(&word)).flat_map(|(_, names)| *names);
    let forms = [Some(word), word.strip_suffix('s'), word.strip_suffix("es")].into_iter().flatten();
    let (name, child) = forms.chain(meanings.copied()).find_map(|name| Some((name, command.find_subcommand(name)?)))?;
    if !child.is_subcommand_required_set() {
        return Some(name.to_owned());
    }
    Some(format!("{name} {}", resolve(child, words.get(1..)?)?))
}

#[cfg(test)]
mod tests {
    /// Commands as a user of `gh` or `kubectl` would type them, each with its suggestion, or with none if it works.
    const GUESSES: [(&str, &str); 40] = [
        ("time-rule list", "gateway schedule list"),
        ("route explain m", "gateway model explain"),
        ("usage export --from 7d", "`--since`"),
        ("key ls", "gateway key list"),
        ("keys list", "gateway key list"),
        ("get keys", "gateway key list"),
        ("key get app", "gateway key show"),
        ("describe key app", "gateway key show"),
        ("key list --team search", ""),
        ("key list -o json", ""),
        ("key create ci --quiet", ""),
        ("key create ci --budget 50", "'--budget-usd'"),
        ("key delete app", ""),
        ("key revoke app", ""),
        ("user remove ann", "gateway user delete"),
        ("quota list", "gateway budget list"),
        ("price set m --free", "gateway model price set"),
        ("pool rm m", "gateway model limits delete"),
        ("key edit app --rpm 60", "gateway key update"),
        ("create team search", "gateway team create"),
        ("team view search", "gateway team show"),
        ("team add-member search ann", "gateway user update"),
        ("budget list", ""),
        ("budget set --team search --budget-usd 100", ""),
        ("provider list", ""),
        ("provider add openai gpt-6-sol", ""),
        ("models", "gateway model list"),
        ("model add gpt-6-sol --skip-test", ""),
        ("logs -f", ""),
        ("logs --since 1h --team search", ""),
        ("audit --since 24h --limit 5", ""),
        ("usage --since 7d", "gateway usage export"),
        ("spend", "gateway usage export"),
        ("alert list", "gateway alert rule list"),
        ("auth login", "gateway login"),
        ("version", "gateway --version"),
        ("team list --json", "`--output json`"),
        ("logs --tail 20", "`--limit`"),
        ("budget set --team search --amount 100", "`--budget-usd`"),
        ("backup create", "gateway cluster backup"),
    ];

    #[test]
    fn a_natural_guess_works_or_suggests_the_right_command() {
        for (guess, expected) in GUESSES {
            let words = ["gateway"].into_iter().chain(guess.split(' ')).map(Into::into).collect::<Vec<_>>();
            let error = crate::help::parse(&words, "1").err().map(|error| error.to_string()).unwrap_or_default();
            assert!(error.contains(expected) && error.is_empty() == expected.is_empty(), "{guess}: {error}");
        }
    }

    #[test]
    fn a_wrong_option_of_a_real_command_gets_no_other_command() {
        for words in [["key", "list", "--nope"], ["usage", "export", "--nope"], ["model", "delete", "--nope"]] {
            assert_eq!(super::suggest(&crate::help::command(), &words), None);
        }
    }
}
