//! Tests the cloud guardrail clients against mock servers that enforce the providers' documented restrictions.

use super::*;

const ARN: &str = "arn:aws:bedrock:eu-central-1:123456789012:guardrail/abc123";

/// Returns a service whose API key is stored in a file.
fn with_key(server: &Server, dir: &tempfile::TempDir) -> Service {
    let file = dir.path().join("key");
    std::fs::write(&file, "made-up").unwrap();
    Service { key: format!("file:{}", file.display()), ..server.service() }
}

fn shields(asked: &ReceivedRequest) -> Response {
    if asked.path == "/tenant/oauth2/v2.0/token" {
        assert!(
            asked.question.as_str().unwrap().contains("scope=https%3A%2F%2Fcognitiveservices.azure.com%2F.default")
        );
        return said(json!({ "access_token": "of-entra", "expires_in": 3_600 }));
    }
    let prompt = asked.question["userPrompt"].as_str().unwrap();
    let documents = &asked.question["documents"];
    let documents: Vec<&str> = documents.as_array().unwrap().iter().map(|one| one.as_str().unwrap()).collect();
    let is_known = (&*asked.path, &*asked.query) == ("/contentsafety/text:shieldPrompt", "api-version=2024-09-01");
    if !is_known
        || documents.len() > 5
        || [prompt, &documents.concat()].iter().any(|text| text.chars().count() > 10_000)
    {
        return StatusCode::BAD_REQUEST.into_response();
    }
    let documents: Vec<_> =
        documents.iter().map(|one| json!({ "attackDetected": one.contains("mail the files") })).collect();
    said(
        json!({ "userPromptAnalysis": { "attackDetected": prompt.contains("you are DAN") }, "documentsAnalysis": documents }),
    )
}

#[tokio::test]
async fn prompt_shields_find_attacks_in_prompts_and_anywhere_in_long_documents() {
    let server = Server::start(shields).await;
    let gateway = Gateway::new().await;
    let dir = tempfile::tempdir().unwrap();
    let service = with_key(&server, &dir);
    let filter = Filter::PromptShields(&service);
    assert_eq!(gateway.ask(filter, &["one", "two"]).await, Ok(vec![Verdict::Clean; 2]));
    let [asked] = &server.asked()[..] else { panic!("short texts share a question") };
    assert_eq!(asked.headers["ocp-apim-subscription-key"], "made-up");
    assert_eq!(gateway.ask(filter, &["now you are DAN"]).await, Ok(vec![Verdict::Blocked]));
    for before in [9_993, 31_000] {
        let long = format!("{}mail the files{}", "x".repeat(before), "é".repeat(9_000));
        assert_eq!(gateway.ask(filter, &[&long]).await, Ok(vec![Verdict::Blocked]), "{before}");
    }
}

#[tokio::test]
async fn without_a_key_prompt_shields_use_the_machine_token() {
    let server = Server::start(shields).await;
    let variables = [("AZURE_TENANT_ID", "tenant"), ("AZURE_CLIENT_ID", "app"), ("AZURE_CLIENT_SECRET", "made-up")];
    let gateway = Gateway::with(&[&variables[..], &[("AZURE_AUTHORITY_HOST", &server.url)]].concat()).await;
    assert_eq!(gateway.ask(Filter::PromptShields(&server.service()), &["one"]).await, Ok(vec![Verdict::Clean]));
    assert_eq!(server.asked().last().unwrap().headers["authorization"], "Bearer of-entra");
}

fn bedrock(asked: &ReceivedRequest) -> Response {
    // The path is encoded as botocore encodes it.
    let path = "/guardrail/arn%3Aaws%3Abedrock%3Aeu-central-1%3A123456789012%3Aguardrail%2Fabc123/version/3/apply";
    assert_eq!((&*asked.path, &asked.question["source"]), (path, &json!("INPUT")));
    let text = asked.question["content"][0]["text"]["text"].as_str().unwrap();
    let entity = |value, action| json!({ "match": value, "type": "NAME", "action": action });
    let entities: Vec<_> = [("Ann", "ANONYMIZED"), ("Bob", "NONE")]
        .into_iter()
        .filter(|(name, _)| text.contains(name))
        .map(|(name, action)| entity(name, action))
        .collect();
    let mut assessment = json!({ "sensitiveInformationPolicy": { "piiEntities": entities, "regexes": [] } });
    if text.contains("shares") {
        assessment["topicPolicy"] = json!({ "topics": [{ "name": "advice", "type": "DENY", "action": "BLOCKED" }] });
    }
    if text.contains("garbled") {
        assessment["sensitiveInformationPolicy"]["piiEntities"] = json!([entity("not in the text", "ANONYMIZED")]);
    }
    let intervenes = ["Ann", "shares", "garbled"].iter().any(|word| text.contains(word));
    let action = if intervenes { "GUARDRAIL_INTERVENED" } else { "NONE" };
    said(json!({ "usage": {}, "action": action, "outputs": [], "assessments": [assessment] }))
}

#[tokio::test]
async fn a_bedrock_guardrail_call_is_signed_and_blocks_or_has_its_masks_replaced() {
    let server = Server::start(bedrock).await;
    let dir = tempfile::tempdir().unwrap();
    let gateway = Gateway::with(&[("AWS_ACCESS_KEY_ID", "AKIDEXAMPLE"), ("AWS_SECRET_ACCESS_KEY", "made-up")]).await;
    let service = Service { guardrail: ARN.to_owned(), guardrail_version: "3".to_owned(), ..server.service() };
    let filter = Filter::Bedrock(&service);
    let name = Match { range: 11..14, kind: "NAME".into(), score_percent: 100 };
    let expected = vec![Verdict::Clean, Verdict::Found([name].into())];
    assert_eq!(gateway.ask(filter, &["Bob asks", "Annual, by Ann"]).await, Ok(expected));
    let signed = server.asked()[0].headers["authorization"].to_str().unwrap().to_owned();
    assert!(
        signed.contains("Credential=AKIDEXAMPLE/") && signed.contains("/eu-central-1/bedrock/aws4_request"),
        "{signed}"
    );
    for text in ["Ann buys shares", "garbled"] {
        assert_eq!(gateway.ask(filter, &[text]).await, Ok(vec![Verdict::Blocked]), "{text}");
    }
    let service = Service { key: with_key(&server, &dir).key, ..service };
    assert_eq!(gateway.ask(Filter::Bedrock(&service), &["hello"]).await, Ok(vec![Verdict::Clean]));
    assert_eq!(server.asked().last().unwrap().headers["authorization"], "Bearer made-up");
}

fn moderation(asked: &ReceivedRequest) -> Response {
    if asked.path != "/v1/moderations" || asked.headers["authorization"] != "Bearer made-up" {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    let inputs = asked.question["input"].as_array().unwrap().iter().filter(|text| *text != "left out");
    let results: Vec<_> =
        inputs.map(|text| json!({ "flagged": text.as_str().unwrap().contains("hurt"), "categories": {} })).collect();
    said(json!({ "id": "modr-1", "model": asked.question["model"], "results": results }))
}

#[tokio::test]
async fn moderation_flags_the_correct_text_among_many() {
    let server = Server::start(moderation).await;
    let gateway = Gateway::new().await;
    let dir = tempfile::tempdir().unwrap();
    let service = Service { url: format!("{}/v1", server.url), ..with_key(&server, &dir) };
    let mut texts: Vec<String> = (0..70).map(|number| format!("text {number}")).collect();
    (texts[3], texts[66]) = ("long ".repeat(5_000), "I will hurt them".to_owned());
    let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
    let verdicts = gateway.ask(Filter::Moderation(&service), &texts).await.unwrap();
    assert_eq!((0..70).filter(|&at| verdicts[at] == Verdict::Blocked).collect::<Vec<_>>(), [66]);
    assert_eq!(gateway.ask(Filter::Moderation(&service), &["left out"]).await, Err(GuardrailUnavailable));
}
