# Turns rows of (round, cell, target, p50 ms, p99 ms, requests/s, cpu us per request, mock's cpu us per request) into
# min / median / max over the rounds, and the ratios that the aims are about. JSON=file writes the same as JSON.

function sorted(list, out,    n, i, j, v) {
    n = split(list, out, " ")
    for (i = 2; i <= n; i++) {
        v = out[i] + 0
        for (j = i - 1; j >= 1 && out[j] + 0 > v; j--) out[j + 1] = out[j]
        out[j + 1] = v
    }
    return n
}
function low(list,    a) { sorted(list, a); return a[1] }
function high(list,    a, n) { n = sorted(list, a); return a[n] }
function median(list,    a, n) {
    n = sorted(list, a)
    return n % 2 ? a[(n + 1) / 2] + 0 : (a[n / 2] + a[n / 2 + 1]) / 2
}
function three(list, digits,    f) {
    f = "%." digits "f / %." digits "f / %." digits "f"
    return sprintf(f, low(list), median(list), high(list))
}
function js(list) { return sprintf("{\"min\": %g, \"median\": %g, \"max\": %g}", low(list), median(list), high(list)) }
function noise(list,    m) { m = median(list); return m > 0 ? 100 * (high(list) - low(list)) / m : 0 }
function ratio(a, b) { return b > 0 ? sprintf("%.2f", a / b) : "-" }
function times_bare(cell) { return median(cpu[cell SUBSEP "gateway"]) / median(cpu[cell SUBSEP "bare"]) }
function added(cell, target) { return median(p50[cell SUBSEP target]) - median(p50[cell SUBSEP "direct"]) }
function verdict(name, value, aim, unit,    word) {
    word = value <= aim ? "met   " : "MISSED"
    if (value > aim) missed++
    printf "  %s %-56s %8.3f %s (aim <= %g)\n", word, name, value, unit, aim
}

{
    key = $2 SUBSEP $3
    if (!($2 in cells)) { cells[$2] = 1; order[++ncells] = $2 }
    seen[key] = 1
    p50[key] = p50[key] " " $4; p99[key] = p99[key] " " $5; rps[key] = rps[key] " " $6
    cpu[key] = cpu[key] " " $7; mock[key] = mock[key] " " $8
}

END {
    has_nginx = ("1k-c64" SUBSEP "nginx") in seen
    ntargets = split("direct bare nginx gateway", targets, " ")
    printf "\n%-24s %-8s %26s %26s %28s %10s %8s\n", "cell", "target", "p50 ms min/median/max", "p99 ms min/median/max", "CPU us/request min/med/max", "requests/s", "x bare"
    out = ""
    for (c = 1; c <= ncells; c++) for (t = 1; t <= ntargets; t++) {
        key = order[c] SUBSEP targets[t]
        if (!(key in seen)) continue
        base = cpu[order[c] SUBSEP "bare"]
        has_cpu = targets[t] != "direct"
        printf "%-24s %-8s %26s %26s %28s %10.0f %8s\n", order[c], targets[t], three(p50[key], 3), three(p99[key], 3), \
            has_cpu ? three(cpu[key], 1) : "-", median(rps[key]), has_cpu && base != "" ? ratio(median(cpu[key]), median(base)) : "-"
        out = out (out == "" ? "" : ",\n") sprintf("    {\"cell\": \"%s\", \"target\": \"%s\", \"p50_ms\": %s, \"p99_ms\": %s, \"cpu_us\": %s, \"mock_cpu_us\": %s, \"requests_per_sec\": %s}", \
            order[c], targets[t], js(p50[key]), js(p99[key]), has_cpu ? js(cpu[key]) : "null", js(mock[key]), js(rps[key]))
    }
    printf "\nnoise of this machine, by the direct runs alone, (max - min) / median:"
    for (c = 1; c <= ncells; c++) {
        key = order[c] SUBSEP "direct"
        if (!(key in seen)) continue
        printf "  %s p50 %.0f %%, rate %.0f %%;", order[c], noise(p50[key]), noise(rps[key])
    }
    printf "\n\nadded p50 over direct (medians):"
    for (c = 1; c <= ncells; c++) {
        if (!((order[c] SUBSEP "direct") in seen)) continue
        d = median(p50[order[c] SUBSEP "direct"])
        printf "  %s gateway %.3f ms", order[c], median(p50[order[c] SUBSEP "gateway"]) - d
        if (has_nginx) printf ", nginx %.3f ms", median(p50[order[c] SUBSEP "nginx"]) - d
        printf ", bare %.3f ms", median(p50[order[c] SUBSEP "bare"]) - d
        printf ";"
    }
    printf "\nmemory: idle %.1f MB; %d queued 1 KB requests add %.1f MB over HTTP/2, and %.1f MB on connections of HTTP/1.1 of their own, which add %.1f MB\n\naims:\n", \
        idle_kb / 1024, queued, added2_kb / 1024, added1_kb / 1024, connected_kb / 1024
    verdict("CPU per request times the bare proxy's, 1 KB, 64 at once", times_bare("1k-c64"), 1.6, "x ")
    verdict("the same with 1,000 keys, each with a rate and a budget", times_bare("limited-keys"), 1.8, "x ")
    verdict("the same with 10,000 models and 100,000 keys", times_bare("many"), 2, "x ")
    verdict("the same of " streams " streams at once, 100 pieces a second", times_bare("paced-streams"), 1.6, "x ")
    for (c = 1; c <= ncells; c++) if (split(order[c], way, "[-:]") == 3)
        verdict("the same of an agent's " way[1] ", " way[2] " to " way[3], times_bare(order[c]), way[2] == way[3] ? 1.4 : 3, "x ")
    verdict("added p50 times the bare proxy's, 1 KB, one at a time", added("1k-c1", "gateway") / added("1k-c1", "bare"), 2, "x ")
    verdict("p99 times the bare proxy's, 1 KB, at half load", median(p99["half-load" SUBSEP "gateway"]) / median(p99["half-load" SUBSEP "bare"]), 1.2, "x ")
    verdict("memory of a queued 1 KB request, HTTP/2", queued > 0 ? added2_kb / queued : 0, 5, "KB")
    verdict("the same on a connection of HTTP/1.1 of its own", queued > 0 ? added1_kb / queued : 0, 3.5, "KB")
    verdict(sprintf("memory of an open stream; the bare proxy's is %.0f KB", bare_streams_kb / streams), streams_kb / streams, 21, "KB")
    verdict("memory idle", idle_kb / 1024, 80, "MB")
    printf "{\n  \"machine\": \"%s\",\n  \"rounds\": %d,\n  \"tokenizer\": \"%s\",\n  \"memory\": {\"idle_kb\": %d, \"queued\": %d, \"queued_http1_added_kb\": %d, \"connections_added_kb\": %d, \"queued_http2_added_kb\": %d, \"streams\": %d, \"streams_added_kb\": %d},\n  \"aims_missed\": %d,\n  \"cells\": [\n%s\n  ]\n}\n", \
        machine, rounds, tokenizer, idle_kb, queued, added1_kb, connected_kb, added2_kb, streams, streams_kb, missed, out > json
    exit (strict && missed > 0)
}
