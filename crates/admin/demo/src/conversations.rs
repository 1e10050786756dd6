//! The conversations of the sample company's customer chat.

use serde_json::{Value, json};

const SYSTEM_PROMPT: &str = "You are the support assistant of Acme Outdoor, a fictional store in the gateway's sample \
    data. Be brief and friendly. Use only the store's policies: returns are free within 60 days, standard shipping \
    takes 3 to 5 business days, and all gear has a two-year warranty. If you are not sure, offer to contact an agent.";

/// The turns of each conversation. The customer and the assistant alternate, and the last turn is the response.
pub(crate) const CONVERSATIONS: [&[&str]; 6] = [
    &[
        "I ordered hiking boots last month and they are half a size too small. Can I still exchange them?",
        "Yes. Returns and exchanges are free within 60 days.\n\n1. Open Orders in your account and select the boots.\n\
         2. Choose Exchange and pick the new size.\n3. Print the prepaid label and drop off the box.\n\nWe will ship \
         the new pair as soon as the carrier scans your return.",
    ],
    &[
        "My order has not arrived yet.",
        "I'm sorry about the delay. When did you place the order?",
        "Eight days ago. The tracking page has not changed since Tuesday.",
        "Standard shipping takes 3 to 5 business days, so your order is late. A tracking page that stops updating \
         usually means that the parcel is stuck at a depot. I can ask an agent to send a replacement by express \
         shipping or to refund the order. Which would you prefer?",
    ],
    &[
        "The zipper on my tent broke on the second trip. Is that covered?",
        "Yes, all gear has a two-year warranty, and it covers zippers. Upload a photo of the damage under Orders > \
         Warranty claim. We usually reply within one business day, and we will repair or replace the tent at no cost.",
    ],
    &[
        "Which sleeping bag do you recommend for spring in the Alps?",
        "Will you sleep in huts or in a tent?",
        "In a tent, at around 2,000 meters.",
        "Nights at that altitude can drop to -5 °C in spring, so choose a bag with a comfort rating of -6 °C or \
         lower. Down is lighter and packs smaller, while synthetic fill stays warmer when it is damp. Pair either one \
         with a sleeping pad that has an R-value of at least 4.",
    ],
    &[
        "I think I was charged twice for the same backpack.",
        "I'm sorry about that. One of the two entries is often a temporary authorization, which your bank releases \
         within a few days. I can't see payments myself, so I can pass this to an agent who will check both entries \
         and refund any duplicate. Shall I do that?",
    ],
    &[
        "Can I change the delivery address of an order that I placed this morning?",
        "You can, as long as the order has not shipped. Open Orders in your account, select the order, and choose Edit \
         address. If that button is missing, the parcel is already on its way, and you can redirect it from the \
         carrier's tracking page.",
    ],
];

/// Returns the request messages of the conversation with `turns`. `addition` is appended to the last message.
pub(crate) fn messages(turns: &[&str], addition: &str) -> Vec<Value> {
    let asked = &turns[..turns.len() - 1];
    let turns = asked.iter().enumerate().map(|(index, text)| {
        let addition = if index + 1 == asked.len() { addition } else { "" };
        let role = ["user", "assistant"][index % 2];
        json!({ "role": role, "content": format!("{text} {addition}").trim_end() })
    });
    std::iter::once(json!({ "role": "system", "content": SYSTEM_PROMPT })).chain(turns).collect()
}

/// Returns the response of the conversation whose last message is `prompt`.
pub(crate) fn response_to(prompt: &str) -> Option<&'static str> {
    CONVERSATIONS.iter().find_map(|turns| match turns {
        [.., question, response] if prompt.starts_with(question) => Some(*response),
        _ => None,
    })
}
