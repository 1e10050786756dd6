//! Measures how the CPU time of a translation grows with the size of the request.

use super::*;

const MESSAGES: usize = 2_000;

/// The tolerance for the granularity of the kernel's CPU time accounting.
const STEPS_NS: u64 = 20_000_000;

fn cpu_ns() -> u64 {
    let times = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    times.split(' ').next().unwrap().parse().unwrap()
}

/// Builds an agent conversation that alternates between two tools, with a result for each call. Gemini calls have no
/// IDs, as with Google's own clients.
fn agent(wire: Wire, messages: usize) -> Value {
    let rounds = (0..messages / 2).map(|round| (format!("call_{round}"), ["read", "write"][round % 2]));
    let user = json!({"role": "user", "content": "go"});
    match wire {
        Wire::Gemini => {
            let said = rounds.flat_map(|(_, name)| {
                let call = json!({"name": name});
                let answer = json!({"name": name, "response": {"output": "done"}});
                [
                    json!({"role": "model", "parts": [{"functionCall": call}]}),
                    json!({"role": "user", "parts": [{"functionResponse": answer}]}),
                ]
            });
            let first = json!({"role": "user", "parts": [{"text": "go"}]});
            json!({"contents": std::iter::once(first).chain(said).collect::<Vec<_>>()})
        }
        Wire::Anthropic => {
            let said = rounds.flat_map(|(id, name)| {
                [
                    json!({"role": "assistant", "content": [{"type": "tool_use", "id": id, "name": name, "input": {}}]}),
                    json!({"role": "user", "content": [{"type": "tool_result", "tool_use_id": id, "content": "done"}]}),
                ]
            });
            anthropic(json!({"messages": std::iter::once(user).chain(said).collect::<Vec<_>>()}))
        }
        Wire::Responses => {
            let said = rounds.flat_map(|(id, name)| {
                [
                    json!({"type": "function_call", "call_id": id, "name": name, "arguments": "{}"}),
                    json!({"type": "function_call_output", "call_id": id, "output": "done"}),
                ]
            });
            json!({"model": "m", "input": std::iter::once(user).chain(said).collect::<Vec<_>>()})
        }
        _ => {
            let said = rounds.flat_map(|(id, name)| {
                let call = json!({"id": id, "type": "function", "function": {"name": name, "arguments": "{}"}});
                [
                    json!({"role": "assistant", "content": null, "tool_calls": [call]}),
                    json!({"role": "tool", "tool_call_id": id, "content": "done"}),
                ]
            });
            openai(json!({"messages": std::iter::once(user).chain(said).collect::<Vec<_>>()}))
        }
    }
}

/// Returns the CPU time in nanoseconds to translate a conversation to the format `to`.
fn cost((asked, body): &(RequestOutline, Bytes), to: Wire, messages: usize) -> u64 {
    let profile = models::Profile::lookup(to, None, "up");
    let changes = RequestChanges {
        model: "up",
        output_max: Some(9),
        output_field: "max_tokens",
        profile,
        caching: PromptCaching::Off,
    };
    let began = cpu_ns();
    let written = build_upstream_body(asked, body, to, changes).unwrap().body;
    let took = cpu_ns() - began;
    let answers = memchr::memmem::find_iter(&written.to_bytes(), "done").count();
    assert_eq!(answers, messages / 2, "{:?} to {to:?}: every answer is there", asked.wire);
    took
}

#[test]
#[ignore = "benchmark"]
fn benchmark_ten_times_as_many_messages_cost_ten_times_as_much_between_all_dialects() {
    for from in WIRES {
        let [short, long] = [MESSAGES, 10 * MESSAGES].map(|messages| asked(from, &agent(from, messages)).unwrap());
        for to in WIRES {
            let few = cost(&short, to, MESSAGES);
            let many = cost(&long, to, 10 * MESSAGES);
            // An algorithm that scans all messages for each message would take 100 times as long.
            assert!(many < 30 * few + STEPS_NS, "{from:?} to {to:?}: {few} ns, and {many} ns for ten times as many");
        }
    }
}
