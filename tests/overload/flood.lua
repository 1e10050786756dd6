-- A wrk script that sends chat requests. Its arguments are the API key, the prompt's size in bytes, and `stream` or `plain`.
-- A prompt of more than 1,000 bytes is different in every request, so that no cache of token counts applies.

local head, words, prompt_bytes, suffix, fixed
local sent = 0

local function format(prompt)
  local body = '{"model":"m","messages":[{"role":"user","content":"' .. prompt .. suffix
  return head .. #body .. "\r\n\r\n" .. body
end

function init(args)
  -- Without a seed, every run would send the same prompts, and later runs would find their token counts in the cache.
  local random = assert(io.open("/dev/urandom", "rb"))
  local first, second, third = random:read(3):byte(1, 3)
  random:close()
  math.randomseed(first * 65536 + second * 256 + third)
  head = "POST /v1/chat/completions HTTP/1.1\r\nHost: gateway\r\nContent-Type: application/json\r\n"
    .. "Authorization: Bearer " .. args[1] .. "\r\nContent-Length: "
  prompt_bytes = tonumber(args[2])
  suffix = args[3] == "stream" and '"}],"max_tokens":50,"stream":true}' or '"}],"max_tokens":16}'
  local vocabulary = { "the", "gateway", "counts", "every", "token", "before", "a", "request", "is", "sent", "to", "its", "provider" }
  local chosen = {}
  for index = 1, prompt_bytes do
    chosen[index] = vocabulary[math.random(#vocabulary)]
  end
  words = table.concat(chosen, " ")
  fixed = prompt_bytes <= 1000 and format(words:sub(1, prompt_bytes))
end

function request()
  if fixed then
    return fixed
  end
  sent = sent + 1
  local start = math.random(#words - prompt_bytes)
  return format(sent .. words:sub(start, start + prompt_bytes))
end

function done(summary)
  local errors = summary.errors
  io.write(string.format('{"seconds":%f,"responses":%d,"rejected":%d,"broken":%d}\n', summary.duration / 1e6, summary.requests,
    errors.status, errors.connect + errors.read + errors.write))
end
