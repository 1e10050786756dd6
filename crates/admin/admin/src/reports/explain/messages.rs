//! A story in three sentences, which can be sent to whoever asked: what happened, why, and what helps. They name nobody else, and of a model
//! no more than that it was full.

use super::{Others, Story};
use crate::in_words::{self, amount, money, several, span};
use engine::admission::Admission;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use ledger::model::{Dimension, ScopeKind, Spend};
use store::usage::decisions::{Amounts, End, Entry, Head, LimitMet, Refused};

/// What the sentences call things.
pub(crate) struct Names<'a> {
    /// The name of the request's key.
    pub(crate) key: Option<&'a str>,
    /// That of whoever has the limit that it met.
    pub(crate) owner: Option<&'a str>,
    pub(crate) zone: &'a TimeZone,
}

/// The three sentences.
pub(crate) fn sentences(story: &Story, others: &Others, names: &Names<'_>) -> [String; 3] {
    let [why, next] = match story.held_up() {
        Some((head, entry)) if head.refusal.is_some() || story.last().0.refusal.is_none() => {
            let limit = head.limit.as_deref().expect("only a try that met a limit is held up");
            match limit.scope() {
                None => of_model(story, (head, entry), others),
                Some(_) => of_caller((head, entry), limit, others, names),
            }
        }
        _ => without_limit(story),
    };
    [happened(story, names), why, next]
}

fn time(wall_us: u64, zone: &TimeZone, form: &str) -> String {
    let at = i64::try_from(wall_us).ok().and_then(|us| Timestamp::from_microsecond(us).ok());
    at.unwrap_or_default().to_zoned(zone.clone()).strftime(form).to_string()
}

fn happened(story: &Story, names: &Names<'_>) -> String {
    let ((first, came), (head, last)) = (&story.tries[0], story.last());
    let of = names.key.map_or_else(|| "without a known key".to_owned(), |key| format!("of the key {key}"));
    let model = first.terms.model.as_ref().map(|model| format!(" for {model}")).unwrap_or_default();
    let wait = Some(story.wait_us()).filter(|us| *us > 0).map(|us| format!(" after a wait of {}", span(us)));
    let end = match (last.facts.end, &head.refusal) {
        (_, Some(refusal)) if story.tries.len() > 1 => format!("ended with an error ({})", refusal.status),
        (_, Some(refusal)) => {
            format!("was refused ({}){}", refusal.status, wait.unwrap_or_else(|| " at once".to_owned()))
        }
        (End::Called(call), _) if call.is_cut => format!("broke off after {}", span(call.took_us)),
        (End::Called(call), _) if call.http_status >= 400 => {
            format!("got an error of the provider ({})", call.http_status)
        }
        (End::Called(_), _) => format!("was answered{}", wait.unwrap_or_else(|| " without waiting".to_owned())),
        (End::Unreached, _) => "reached no provider".to_owned(),
        _ => format!("was given up by its client{}", wait.unwrap_or_default()),
    };
    format!("The request {of}{model} on {} {end}.", time(came.came_us(), names.zone, "%Y-%m-%d at %H:%M:%S %Z"))
}

fn of_model(story: &Story, (head, entry): (&Head, &Entry), others: &Others) -> [String; 2] {
    let first: u64 = others.went_first.iter().map(|share| share.requests).sum();
    let own: u64 = others.went_first.iter().filter(|share| share.who == head.who).map(|share| share.requests).sum();
    let own = if own > 0 { format!(" ({} of its own key)", in_words::number(own)) } else { String::new() };
    let first = (first > 0).then(|| format!("{} went first{own}", several(first, "request")));
    let urgent = match head.terms.priority {
        0 => String::new(),
        priority => format!("; with a more urgent priority than {priority} it goes sooner"),
    };
    match &head.refusal {
        Some(refusal) if refusal.status == 400 => [
            format!("With its {} it is larger than what the model takes at once.", size(entry)),
            "Make it shorter, or ask whoever runs the gateway for a larger limit of the model.".to_owned(),
        ],
        Some(refusal) => [
            format!(
                "The model was full: {}{}.",
                first.map(|first| first + ", and ").unwrap_or_default(),
                refusal.sentence
            ),
            format!("No limit of your own was reached, and it cost nothing: try again later{urgent}."),
        ],
        None => [
            format!("The model was full{}.", first.map(|first| format!(": {first}")).unwrap_or_default()),
            format!(
                "No limit of your own was reached{}{urgent}.",
                charged(story).map(|cost| format!(", and {cost}")).unwrap_or_default()
            ),
        ],
    }
}

fn of_caller((head, entry): (&Head, &Entry), limit: &LimitMet, others: &Others, names: &Names<'_>) -> [String; 2] {
    let stood = if let End::Refused(stood) = entry.facts.end { stood } else { Refused::default() };
    let (dimension, scope) = (limit.dimension(), limit.scope().filter(|scope| head.who.owner_of(*scope).is_some()));
    let name = names.owner.map(|name| format!(" {name}")).unwrap_or_default();
    let (whose, ask) = match (scope.map(|scope| scope.kind), limit.scope().map(|scope| scope.kind)) {
        (Some(ScopeKind::Key), _) => (format!("The key{name}"), "your team's lead or an admin"),
        (Some(ScopeKind::User), _) => (format!("The user{name}"), "your team's lead or an admin"),
        (Some(_), _) => (format!("The team{name}"), "an admin"),
        (None, Some(ScopeKind::Session)) => ("Its session".to_owned(), "an admin"),
        (None, _) => ("Every request of this kind together".to_owned(), "an admin"),
    };
    let all: u64 = others.held_by.iter().map(|share| share.amount).fold(0, u64::saturating_add);
    let own = others.held_by.iter().find(|share| share.who == head.who).map_or(0, |share| share.amount);
    let is_shared = scope.is_some_and(|scope| scope.kind != ScopeKind::Key) && all > 0;
    let own = if is_shared {
        format!(" ({} % by this caller)", u128::from(own) * 100 / u128::from(all))
    } else {
        String::new()
    };
    let is_too_large = head.refusal.as_ref().is_some_and(|refusal| refusal.status == 400);
    let taken = match dimension {
        _ if is_too_large => format!("with its {} this request alone is larger than that lets pass", size(entry)),
        Dimension::Quota(kind) => {
            let held = (stood.held > 0).then(|| format!(", requests that ran held {}", amount(dimension, stood.held)));
            let needed = entry.facts.size.map_or(0, |size| {
                kind.of(Spend { cost_nano_usd: size.least_nano_usd, ..Spend::tokens(size.least_tokens) })
            });
            let (used, needed) = (amount(dimension, stood.used), amount(dimension, needed));
            format!("{used} had been used{own}{}, and this request needed {needed}", held.unwrap_or_default())
        }
        Dimension::Concurrent => format!("as many were running{own}"),
        _ if all > 0 && limit.per_us == 60_000_000 && all < limit.most => format!(
            "its burst capacity was exhausted: the limit refills evenly over the minute, and {} had been used in the minute before{own}",
            amount(dimension, all)
        ),
        _ if all > 0 => {
            format!("that was used up: {} had been taken in the minute before{own}", amount(dimension, all))
        }
        _ => "that was used up".to_owned(),
    };
    let again = match dimension {
        _ if is_too_large => "Make it shorter".to_owned(),
        Dimension::Quota(kind) if kind.is_total() && stood.held == 0 => "It never begins anew".to_owned(),
        Dimension::Quota(_) if stood.retry_ms > 1_000 => {
            // Windows begin with a minute.
            let anew_us =
                entry.decided_us().saturating_add(stood.retry_ms.saturating_mul(1_000)).saturating_add(30_000_000);
            format!("It begins anew on {}", time(anew_us, names.zone, "%Y-%m-%d at %H:%M %Z"))
        }
        Dimension::Quota(_) | Dimension::Concurrent => "There is room again when one of those has ended".to_owned(),
        _ => format!("There was room again {} later", span(stood.retry_ms.max(1).saturating_mul(1_000))),
    };
    [
        format!("{whose} has a limit of {}, and {taken}.", in_words::limit(limit)),
        format!("{again}; for more, ask {ask}."),
    ]
}

fn without_limit(story: &Story) -> [String; 2] {
    let (head, _) = story.last();
    let tried: Vec<String> = story.tries.iter().filter_map(tried).collect();
    let cost = charged(story).unwrap_or_else(|| "it cost nothing".to_owned());
    let limits = if story.wait_us() > 0 { "It had to wait for capacity" } else { "No limit held it up" };
    let calls = if tried.is_empty() { String::new() } else { format!("; {}", tried.join(", then ")) };
    match &head.refusal {
        Some(refusal) => {
            let next = if refusal.status < 500 && refusal.status != 429 {
                "it fails again until that is mended"
            } else {
                "try again later"
            };
            [
                format!("It was no limit: {} ({}){calls}.", refusal.sentence.trim_end_matches('.'), refusal.reason),
                format!("{}; {next}.", capital(&cost)),
            ]
        }
        None => [format!("{limits}{calls}."), format!("{}.", capital(&cost))],
    }
}

/// What a target did with it.
fn tried((head, entry): &(Head, Entry)) -> Option<String> {
    let target = head.terms.target.as_ref()?;
    Some(match entry.facts.end {
        End::Called(call) if call.is_cut => format!("the call of {target} broke off"),
        End::Called(call) if call.http_status >= 400 => format!("{target} answered {}", call.http_status),
        // Nobody knows how long it took there.
        End::Called(_) if head.terms.pool.as_deref().is_some_and(Admission::is_service_pool) => {
            format!("the batch service of {target} answered")
        }
        End::Called(call) => format!("{target} answered in {}", span(call.took_us)),
        End::Unreached => format!("{target} could not be reached"),
        End::Left | End::Refused(_) => return None,
    })
}

/// What all its calls were charged, if anything.
fn charged(story: &Story) -> Option<String> {
    let calls = story
        .tries
        .iter()
        .filter_map(|(_, entry)| if let End::Called(call) = entry.facts.end { Some(call.charged) } else { None });
    let add = |(tokens, cost): (u64, u64), used: Amounts| {
        (tokens.saturating_add(used.tokens).saturating_add(used.extra_tokens), cost.saturating_add(used.cost_nano_usd))
    };
    match calls.fold((0, 0), add) {
        (0, 0) => None,
        (tokens, 0) => Some(format!("it was charged {}", several(tokens, "token"))),
        (tokens, cost) => Some(format!("it was charged {} and {}", several(tokens, "token"), money(cost))),
    }
}

fn size(entry: &Entry) -> String {
    several(entry.facts.size.map_or(0, |size| size.reserved.tokens), "token")
}

fn capital(text: &str) -> String {
    let mut text = text.to_owned();
    text.get_mut(..1).into_iter().for_each(str::make_ascii_uppercase);
    text
}
