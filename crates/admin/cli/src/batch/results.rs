//! Matches batch results to the rows of the input table, and writes the table with its responses.

use crate::Context;
use crate::client::Call;
use crate::failure::Failure;
use crate::sheet::Sheet;
use base::csv::CsvWriter;
use serde_json::Value;
use std::collections::HashMap;
use std::time::Duration;

/// The maximum time that a download of batch results can receive no data before it fails.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// The result for one row of the input table: the model's response, an error message, or both if the response was
/// truncated or filtered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RowResult {
    pub(super) response: Option<String>,
    pub(super) error: String,
}

/// The results of a batch, by the index of the row in the input table.
pub(super) type Results = HashMap<usize, RowResult>;

/// Downloads a batch's output and error files, and adds their entries to `results` for the rows that have no response
/// yet. Files that no longer exist are skipped.
pub(super) async fn download_results(context: &Context, batch: &Value, results: &mut Results) -> Result<(), Failure> {
    for file in ["output_file_id", "error_file_id"].into_iter().filter_map(|file| batch[file].as_str()) {
        let mut body = match context
            .client
            .with_min_timeout(IDLE_TIMEOUT)
            .stream(Call::get(&["v1", "files", file, "content"]))
            .await
        {
            Err(Failure::Rejected(_)) => continue,
            body => body?,
        };
        let interrupted = || {
            Failure::Unreachable(
                "The download of the results was interrupted. Run the same command again to retry.".to_owned(),
            )
        };
        let mut line = Vec::new();
        while let Some(chunk) =
            tokio::time::timeout(IDLE_TIMEOUT, body.chunk()).await.ok().and_then(Result::ok).ok_or_else(interrupted)?
        {
            for part in chunk.split_inclusive(|byte| *byte == b'\n') {
                line.extend_from_slice(part);
                if let Some((row, result)) =
                    part.ends_with(b"\n").then(|| parse_result_line(&std::mem::take(&mut line))).flatten()
                {
                    let known = results.entry(row).or_default();
                    if known.response.is_none() {
                        *known = result;
                    }
                }
            }
        }
    }
    Ok(())
}

fn parse_result_line(line: &[u8]) -> Option<(usize, RowResult)> {
    let line: Value = serde_json::from_slice(line).ok()?;
    let row = line["custom_id"].as_str()?.parse().ok()?;
    let body = &line["response"]["body"];
    if line["response"]["status_code"] != 200 {
        let message = [&line["error"]["message"], &body["error"]["message"]].into_iter().find_map(Value::as_str);
        return Some((
            row,
            RowResult { response: None, error: message.map_or_else(|| body.to_string(), str::to_owned) },
        ));
    }
    let choice = &body["choices"][0];
    let error = match choice["finish_reason"].as_str() {
        Some("length") => "the response was truncated at the output token limit (see --max-tokens)",
        Some("content_filter") => "the provider's content filter stopped the response",
        _ => choice["message"]["refusal"].as_str().unwrap_or_default(),
    };
    let content = choice["message"]["content"].as_str().unwrap_or_default();
    Some((row, RowResult { response: Some(content.to_owned()), error: error.to_owned() }))
}

/// Returns the input table as CSV, with added `answer` and `error` columns. The output starts with a byte order mark so
/// that Excel detects UTF-8.
pub(super) fn to_csv(sheet: &Sheet, results: &Results) -> String {
    let mut table = CsvWriter::default();
    let free = |name: &str| {
        let mut names = (1..).map(|number| if number == 1 { name.to_owned() } else { format!("{name}_{number}") });
        names.find(|name| !sheet.header.contains(name)).unwrap_or_default()
    };
    table.write_row(sheet.header.iter().chain(&[free("answer"), free("error")]));
    let without = RowResult { response: None, error: "this row has no prompt".to_owned() };
    for (index, (_, cells)) in sheet.rows.iter().enumerate() {
        let RowResult { response: answer, error } = results.get(&index).unwrap_or(&without);
        let input_cells = (0..sheet.header.len()).map(|column| cells.get(column).map_or("", String::as_str));
        table.write_row(input_cells.chain([answer.as_deref().unwrap_or_default(), error]));
    }
    format!("\u{feff}{}", table.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_are_written_next_to_their_rows_as_text() {
        let row = |cells: &[&str]| (0, cells.iter().map(|cell| (*cell).to_owned()).collect());
        let sheet = Sheet {
            header: vec!["prompt".into(), "answer".into()],
            rows: vec![row(&["a, b", "-5"]), row(&["c"]), row(&["", "x"])],
        };
        let lines = [
            r#"{"custom_id":"0","response":{"status_code":200,"body":{"choices":[{"message":{"content":"=1+1\nno"}}]}}}"#,
            r#"{"custom_id":"1","response":null,"error":{"message":"late"}}"#,
        ];
        let results = lines.iter().filter_map(|line| parse_result_line(line.as_bytes())).collect();
        let expected =
            "\u{feff}prompt,answer,answer_2,error\n\"a, b\",-5,\"'=1+1\nno\",\nc,,,late\n,x,,this row has no prompt\n";
        assert_eq!(to_csv(&sheet, &results), expected);
    }
}
