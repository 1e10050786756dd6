//! Tests that a request that every API format can express is unchanged after being written and parsed in each format.

use super::super::*;
use crate::chat::RequestChanges;
use crate::chat::{
    Media, MediaKind, Part, PromptCaching, Request, RequestParams, Role, Sampling, Source, Tool, ToolChoice, ToolUse,
};
use proptest::prelude::*;

fn written(wire: Wire, request: &Request) -> String {
    let head = RequestParams { model: "m".into(), choices: 1, ..RequestParams::default() };
    let changes = RequestChanges {
        model: "m",
        output_max: Some(9_000),
        output_field: "max_tokens",
        profile: models::Profile::lookup(wire, None, "up"),
        caching: PromptCaching::Off,
    };
    let out = match wire {
        Wire::Anthropic => anthropic::write::write_request(request, &head, changes),
        Wire::Gemini => gemini::write::write_request(request, changes),
        Wire::Responses => responses::write::write_request(request, &head, changes),
        _ => openai::write::write_request(request, &head, changes),
    };
    String::from_utf8(out.unwrap()).unwrap()
}

fn text() -> impl Strategy<Value = String> {
    prop_oneof!["[a-z ]{1,12}", "\\PC{1,8}", Just("\"\\\n\u{2028}🙂".to_owned())]
}

fn image_part() -> impl Strategy<Value = Part> {
    "[A-Za-z0-9+/]{8}".prop_map(|data| {
        let source = Source::Inline { mime: "image/png".into(), data };
        Part::Media(Media { kind: MediaKind::Image, source, name: None })
    })
}

/// Generates one exchange: the model's text, its tool calls with their results, and the user's next message.
fn exchange() -> impl Strategy<Value = (String, Vec<(String, String)>, String)> {
    let call = (text(), text());
    (text(), prop::collection::vec(call, 0..4), text())
}

fn request() -> impl Strategy<Value = Request> {
    let first = (text(), prop::option::of(image_part()));
    let tools = prop::collection::vec(("[a-z_]{1,9}", prop::option::of(text())), 0..3);
    let sampling = (prop::option::of(0u8..=10), prop::option::of(0u8..=10));
    (prop::option::of(text()), first, prop::collection::vec(exchange(), 0..4), tools, sampling).prop_map(
        |(system, (question, image), exchanges, tools, (temperature, top_p))| {
            let mut request = Request::default();
            system.into_iter().for_each(|text| request.push_part(Role::System, Part::Text(text.into())));
            request.push_part(Role::User, Part::Text(question.into()));
            image.into_iter().for_each(|image| request.push_part(Role::User, image));
            for (turn, (said, calls, next)) in exchanges.into_iter().enumerate() {
                request.push_part(Role::Assistant, Part::Text(said.into()));
                let id = |number: usize| format!("call_{turn}_{number}");
                for (number, (input, _)) in calls.iter().enumerate() {
                    let name = format!("f{number}");
                    let input = serde_json::json!({ "a": input }).to_string();
                    request.push_part(
                        Role::Assistant,
                        Part::ToolUse(ToolUse { id: id(number), name, input, signature: None }),
                    );
                }
                for (number, (_, output)) in calls.into_iter().enumerate() {
                    let parts = vec![Part::Text(output.into())];
                    request.push_part(Role::User, Part::ToolResult { id: id(number), parts, is_error: false });
                }
                request.push_part(Role::User, Part::Text(next.into()));
            }
            let schema = Some(r#"{"type":"object"}"#.to_owned());
            let tool = |(name, about): (String, Option<String>)| Tool {
                name,
                description: about.map(Into::into),
                schema: schema.clone(),
                strict: None,
            };
            request.tools = tools.into_iter().map(tool).collect();
            request.tool_choice = (!request.tools.is_empty()).then_some(ToolChoice::Any(Vec::new()));
            let part = |tenths: u8| f64::from(tenths) / 10.0;
            request.sampling =
                Sampling { temperature: temperature.map(part), top_p: top_p.map(part), ..Sampling::default() };
            request
        },
    )
}

proptest! {
    #[test]
    fn a_request_round_trips_through_every_format(request in request()) {
        for wire in super::WIRES {
            let text = written(wire, &request);
            let again = read_request(wire, &text);
            let mut again = again.unwrap_or_else(|error| panic!("{wire:?}: {error} in {text}"));
            // Gemini requires a signature on tool calls, so the writer added a placeholder.
            for part in again.turns.iter_mut().flat_map(|turn| &mut turn.parts) {
                if let Part::ToolUse(call) = part {
                    call.signature = None;
                }
            }
            // The Responses API defaults to strict mode, so the writer added an explicit `strict: false`.
            again.tools.iter_mut().for_each(|tool| tool.strict = tool.strict.filter(|&strict| strict));
            prop_assert_eq!(&again, &request, "{:?}: {}", wire, text);
        }
    }
}
