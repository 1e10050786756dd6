//! Parses request counts and KV cache usage from an inference engine's `/metrics`.
//!
//! Sources: `vllm/v1/metrics/loggers.py` in vLLM, the scheduler's collector in `python/sglang/srt` in `SGLang`,
//! `backends/v3/src/backend.rs` in TGI, and a recording of llama.cpp.

use ledger::entry::EngineMetrics;
use std::collections::BTreeMap;

const RUNNING_METRICS: [&str; 4] =
    ["vllm:num_requests_running", "sglang:num_running_reqs", "llamacpp:requests_processing", "tgi_batch_current_size"];
const WAITING_METRICS: [&str; 4] =
    ["vllm:num_requests_waiting", "sglang:num_queue_reqs", "llamacpp:requests_deferred", "tgi_queue_size"];

/// The names that inference engines use for the KV cache utilization metric, whose value is from 0 to 1. Older vLLM
/// releases use `vllm:gpu_cache_usage_perc`.
const CACHE_USAGE_METRICS: [&str; 3] = ["vllm:kv_cache_usage_perc", "vllm:gpu_cache_usage_perc", "sglang:token_usage"];
const USED_TOKENS_METRICS: [&str; 2] = ["sglang:num_used_tokens", "tgi_batch_current_max_tokens"];

/// The vLLM metric whose labels contain the KV cache size.
const VLLM_CACHE: &str = "vllm:cache_config_info";
/// The label with one engine's KV cache size. Older vLLM releases report only a number of blocks.
const VLLM_CACHE_TOKENS: &str = "kv_cache_size_tokens";
const CACHE_SIZE_METRICS: [&str; 2] = [VLLM_CACHE, "sglang:max_total_num_tokens"];

/// Parses an engine's metrics. `size` supplies the capacity values that the metrics do not report.
pub(super) fn parse_metrics(text: &str, size: EngineMetrics) -> EngineMetrics {
    // One server can run several engines, whose values are summed. All GPUs of one engine report the same value.
    let mut values: BTreeMap<&str, BTreeMap<&str, f64>> = BTreeMap::new();
    for (name, labels, value) in text.lines().filter_map(parse_sample) {
        // Each vLLM engine reports the blocks of the whole server. Source: `core_client.py` in vLLM.
        let is_server_total = name == VLLM_CACHE && label_number(labels, VLLM_CACHE_TOKENS).is_none();
        let engine = label_value(labels, "engine").or_else(|| label_value(labels, "dp_rank"));
        let engine = engine.filter(|_| !is_server_total).unwrap_or_default();
        let known = values.entry(name).or_default().entry(engine).or_default();
        *known = known.max(value);
    }
    let first = |names: &[&str]| names.iter().find_map(|name| values.get(*name));
    let sum = |names: &[&str]| first(names).map(|engines| engines.values().sum::<f64>());
    let kv_tokens =
        sum(&CACHE_SIZE_METRICS).filter(|&tokens| tokens > 0.0).map(|tokens| tokens as u32).or(size.kv_tokens);
    let part = first(&CACHE_USAGE_METRICS).map(|engines| engines.values().sum::<f64>() / engines.len() as f64);
    let kv_used =
        part.zip(kv_tokens).map(|(part, all)| part.min(1.0) * f64::from(all)).or_else(|| sum(&USED_TOKENS_METRICS));
    EngineMetrics {
        slots: size.slots,
        kv_tokens,
        running: sum(&RUNNING_METRICS).map(|requests| requests as u32),
        waiting: sum(&WAITING_METRICS).map_or(0, |requests| requests as u32),
        kv_used: kv_used.map(|tokens| tokens.round() as u32),
    }
}

/// Parses one line of Prometheus text into `(metric name, labels, value)`. Returns `None` for metrics that the gateway
/// does not use.
fn parse_sample(line: &str) -> Option<(&str, &str, f64)> {
    let (name, rest) = line.split_at(line.find(['{', ' '])?);
    [&RUNNING_METRICS[..], &WAITING_METRICS, &CACHE_USAGE_METRICS, &USED_TOKENS_METRICS, &CACHE_SIZE_METRICS]
        .into_iter()
        .find(|names| names.contains(&name))?;
    let (labels, value) = rest.rsplit_once('}').unwrap_or(("", rest));
    let of_label = |name| label_number(labels, name);
    let value = match name {
        VLLM_CACHE => {
            of_label(VLLM_CACHE_TOKENS).or_else(|| Some(of_label("num_gpu_blocks")? * of_label("block_size")?))?
        }
        _ => parse_number(value.split_whitespace().next()?)?,
    };
    Some((name, labels, value))
}

fn parse_number(text: &str) -> Option<f64> {
    text.parse::<f64>().ok().filter(|number| number.is_finite())
}

fn label_number(labels: &str, name: &str) -> Option<f64> {
    parse_number(label_value(labels, name)?)
}

fn label_value<'a>(labels: &'a str, name: &str) -> Option<&'a str> {
    let mut pairs = labels.trim_start_matches('{').split(',');
    pairs.find_map(|pair| pair.trim().strip_prefix(name)?.strip_prefix("=\"")?.strip_suffix('"'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_engine_is_parsed_by_its_own_metric_names() {
        let vllm = r#"# TYPE vllm:num_requests_running gauge
vllm:num_requests_running{engine="0",model_name="a b}"} 3.0
vllm:num_requests_running{engine="1",model_name="a b}"} 4.0
vllm:num_requests_waiting{engine="0",model_name="m"} 1.0
vllm:num_requests_waiting_by_reason{engine="0",reason="capacity"} 9.0
vllm:kv_cache_usage_perc{engine="0",model_name="m"} 0.5
vllm:kv_cache_usage_perc{engine="1",model_name="m"} 2.5e-01
vllm:cache_config_info{block_size="16",engine="0",kv_cache_size_tokens="16000",num_gpu_blocks="4000"} 1.0
vllm:cache_config_info{block_size="16",engine="1",kv_cache_size_tokens="16000",num_gpu_blocks="4000"} 1.0"#;
        let older_vllm = r#"
vllm:cache_config_info{block_size="16",engine="0",num_gpu_blocks="1000",num_gpu_blocks_override="None"} 1.0
vllm:cache_config_info{block_size="16",engine="1",mamba_block_size="None",num_gpu_blocks="1000"} 1.0"#;
        let sglang = r#"sglang:num_running_reqs{model_name="m",tp_rank="0"} 7.0
sglang:num_running_reqs{model_name="m",tp_rank="1"} 7.0
sglang:num_queue_reqs{model_name="m",tp_rank="0"} 3.0
sglang:token_usage{model_name="m",tp_rank="0"} 0.66
sglang:max_total_num_tokens{model_name="m",tp_rank="0"} 50000.0"#;
        let tgi = "tgi_queue_size 2\ntgi_batch_current_size 5\ntgi_batch_current_max_tokens 6000 1700000000\n";
        // Recorded from llama.cpp b9222 with three requests and two slots.
        let llama = include_str!("../../../../../../tests/replicas/llama_metrics.txt");
        let size = EngineMetrics { slots: Some(2), kv_tokens: Some(4_096), ..EngineMetrics::default() };
        for (text, expected) in [
            (vllm, (Some(32_000), Some(7), 1, Some(12_000))),
            (older_vllm, (Some(16_000), None, 0, None)),
            (sglang, (Some(50_000), Some(7), 3, Some(33_000))),
            (tgi, (Some(4_096), Some(5), 2, Some(6_000))),
            (llama, (Some(4_096), Some(2), 1, None)),
            ("<html>\ntgi_batch_current_size NaN\ntgi_queue_size -4\n{", (Some(4_096), None, 0, None)),
        ] {
            let EngineMetrics { kv_tokens, running, waiting, kv_used, .. } = parse_metrics(text, size);
            assert_eq!((kv_tokens, running, waiting, kv_used), expected, "{text}");
        }
    }
}
