//! Decides the next step after an upstream call, based on its result. `call.rs` acts on the verdict.

use dialects::FailureClass;
use engine::routing::UnprocessedReason;
use engine::upstream::attempts::{ResendCounts, ResendReason};
use engine::upstream::send_gate::GateStatus;
use http::StatusCode;

/// The result of an upstream call, before anything has been sent to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UpstreamResult {
    /// The upstream responded.
    Response { status: StatusCode },
    /// The response had a success status but failed: a stream failed before its first token, or the body contained an
    /// error.
    Failed,
    /// The target closed the connection as the request was sent.
    Closed,
    /// No response arrived. `may_be_repeated` is whether the request may be retried. It can be false if the provider
    /// may already have processed the request.
    NoResponse { may_be_repeated: bool },
}

/// The facts about an upstream call that determine whether its result is delivered, or the request is resent or routed
/// again.
#[derive(Clone, Copy, Debug)]
pub(super) struct CallFacts {
    pub(super) result: UpstreamResult,
    pub(super) class: FailureClass,
    pub(super) gate_status: GateStatus,
    /// Whether the target is a marketplace supplier.
    pub(super) is_supplier: bool,
    pub(super) resends: ResendCounts,
}

/// The next step after an upstream call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Deliver the result to the client.
    Deliver,
    /// Retry the same target.
    Resend(ResendReason),
    /// Try another target. If none is left, the client receives the last failure.
    Reroute,
}

pub(super) fn decide_next_step(facts: &CallFacts) -> Verdict {
    let again = |reason, otherwise| if facts.resends.can_resend(reason) { Verdict::Resend(reason) } else { otherwise };
    match facts.result {
        UpstreamResult::Failed if facts.class.fails_over() => Verdict::Reroute,
        UpstreamResult::Failed => Verdict::Deliver,
        UpstreamResult::Response { status: StatusCode::PAYMENT_REQUIRED } if facts.is_supplier => {
            again(ResendReason::NewPass, Verdict::Reroute)
        }
        // These errors concern the two gateways and are not the client's fault.
        UpstreamResult::Response { status } if facts.is_supplier && matches!(status.as_u16(), 401..=404) => {
            Verdict::Reroute
        }
        UpstreamResult::Response { .. } if facts.class.fails_over() => Verdict::Reroute,
        UpstreamResult::Response { .. } => Verdict::Deliver,
        UpstreamResult::Closed | UpstreamResult::NoResponse { .. }
            if matches!(facts.gate_status, GateStatus::Expired | GateStatus::CircuitOpen) =>
        {
            again(ResendReason::NewAdmission, Verdict::Deliver)
        }
        UpstreamResult::Closed => match facts.gate_status {
            GateStatus::Unprocessed(UnprocessedReason::ConnectionClosing) => {
                again(ResendReason::ConnectionClosing, Verdict::Reroute)
            }
            GateStatus::Unprocessed(UnprocessedReason::StreamRefused) => {
                again(ResendReason::StreamRefused, Verdict::Reroute)
            }
            _ => again(ResendReason::OtherConnection, Verdict::Reroute),
        },
        UpstreamResult::NoResponse { may_be_repeated: true } => Verdict::Reroute,
        UpstreamResult::NoResponse { may_be_repeated: false } => Verdict::Deliver,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(came: UpstreamResult) -> CallFacts {
        CallFacts {
            result: came,
            gate_status: GateStatus::Passed,
            is_supplier: false,
            class: FailureClass::Target,
            resends: ResendCounts::default(),
        }
    }

    fn answer(status: u16) -> CallFacts {
        let class = if status == 200 {
            FailureClass::Success
        } else {
            dialects::parse_error(dialects::Family::Openai, status, b"").class
        };
        CallFacts { class, ..facts(UpstreamResult::Response { status: StatusCode::from_u16(status).unwrap() }) }
    }

    /// Repeats the same result until retries run out. Returns the number of retries and the final verdict.
    fn until_the_end(mut facts: CallFacts) -> (usize, Verdict) {
        for times in 0.. {
            match decide_next_step(&facts) {
                Verdict::Resend(why) => facts.resends.record(why),
                end => return (times, end),
            }
        }
        unreachable!("it ends")
    }

    #[test]
    fn the_verdict_depends_on_the_upstream_result() {
        let supplier = |status| CallFacts { is_supplier: true, ..answer(status) };
        let nothing = |may_be_repeated| facts(UpstreamResult::NoResponse { may_be_repeated });
        let closed = facts(UpstreamResult::Closed);
        let failed = |status| CallFacts { result: UpstreamResult::Failed, ..answer(status) };
        for (what, facts, expected) in [
            ("an error with the status of an answer", failed(502), Verdict::Reroute),
            ("an error that is wrong everywhere, with the status of an answer", failed(400), Verdict::Deliver),
            ("an answer", answer(200), Verdict::Deliver),
            ("a request that is wrong everywhere", answer(400), Verdict::Deliver),
            ("a model that is not there", answer(404), Verdict::Reroute),
            ("limits", answer(429), Verdict::Reroute),
            ("a provider that fails", answer(500), Verdict::Reroute),
            ("a provider that is overloaded", answer(529), Verdict::Reroute),
            ("an account without credit", CallFacts { class: FailureClass::Credit, ..answer(429) }, Verdict::Reroute),
            ("our key is refused", answer(401), Verdict::Reroute),
            ("a rejection without a known reason", answer(403), Verdict::Reroute),
            ("a pass that is spent", supplier(402), Verdict::Resend(ResendReason::NewPass)),
            ("a supplier that does not know us", supplier(401), Verdict::Reroute),
            ("a supplier without the model", supplier(404), Verdict::Reroute),
            ("a supplier to whom the request is wrong", supplier(400), Verdict::Deliver),
            ("a connection that was just closed", closed, Verdict::Resend(ResendReason::OtherConnection)),
            ("no answer, and nobody read the request", nothing(true), Verdict::Reroute),
            ("no answer, and nobody knows why", nothing(false), Verdict::Deliver),
        ] {
            assert_eq!(decide_next_step(&facts), expected, "{what}");
        }
    }

    #[test]
    fn a_request_that_was_never_sent_is_admitted_again() {
        for passed in [GateStatus::Expired, GateStatus::CircuitOpen] {
            for came in [
                UpstreamResult::Closed,
                UpstreamResult::NoResponse { may_be_repeated: true },
                UpstreamResult::NoResponse { may_be_repeated: false },
            ] {
                let facts = CallFacts { gate_status: passed, ..facts(came) };
                assert_eq!(decide_next_step(&facts), Verdict::Resend(ResendReason::NewAdmission), "{facts:?}");
            }
        }
    }

    #[test]
    fn retries_on_the_same_target_are_limited() {
        let pass = CallFacts { is_supplier: true, ..answer(402) };
        let closed = facts(UpstreamResult::Closed);
        let late = CallFacts { gate_status: GateStatus::Expired, ..closed };
        assert_eq!(until_the_end(pass), (2, Verdict::Reroute), "another supplier");
        assert_eq!(until_the_end(closed), (3, Verdict::Reroute), "another target");
        assert_eq!(until_the_end(late), (7, Verdict::Deliver), "503");
        let unprocessed = |why| CallFacts { gate_status: GateStatus::Unprocessed(why), ..closed };
        assert_eq!(until_the_end(unprocessed(UnprocessedReason::ConnectionClosing)), (30, Verdict::Reroute));
        assert_eq!(until_the_end(unprocessed(UnprocessedReason::StreamRefused)), (5, Verdict::Reroute));
    }
}
