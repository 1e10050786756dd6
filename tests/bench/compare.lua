-- The wrk script of compare.sh. Arguments: a file of API keys, a file with the request body, and the mean pause
-- between the requests of one connection in milliseconds.

local requests = {}
local sent = 0

function init(args)
   local body = io.open(args[2]):read("*a")
   for key in io.lines(args[1]) do
      local headers = {
         ["Authorization"] = "Bearer " .. key,
         ["Content-Type"] = "application/json",
         ["User-Agent"] = "OpenAI/Python 2.8.1",
      }
      requests[#requests + 1] = wrk.format("POST", "/v1/chat/completions", headers, body)
   end
   local pause_ms = tonumber(args[3])
   if pause_ms > 0 then
      delay = function() return math.floor(-pause_ms * math.log(1 - math.random())) end
   end
end

function request()
   sent = sent + 1
   return requests[sent % #requests + 1]
end

function done(summary)
   local errors = summary.errors
   local failed = errors.connect + errors.read + errors.write + errors.status
   io.write(string.format("result %d %d\n", summary.requests, failed))
end
