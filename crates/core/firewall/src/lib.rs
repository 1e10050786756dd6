//! Finds in texts what must not pass: personal data, secrets, words of a company's own. Pure: texts come in, findings go out; who is asked
//! for them, and what becomes of a request, is the gateway's business.

mod address;
pub mod answer;
pub mod builtin;
mod clean;
pub mod example;
pub mod json_text;
mod own_numbers;
mod pattern;
mod respelled;
pub mod rules;
pub mod scan;
mod spelling;
pub mod stand_in;
mod table_head;
pub mod text_stream;
