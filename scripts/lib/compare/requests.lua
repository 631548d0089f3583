-- A script for `wrk` with one thread: METHOD TARGETS CONTENT [AUTHORIZATION]. Prints RESULT RATE P50 P99 FAILED [REASON].
--
-- Each line of the file TARGETS is a path, optionally followed by a space and a JSON body. A PUT sends the file CONTENT,
-- and a GET must return it.

local worker

function setup(thread)
  worker = thread
end

function init(arguments)
  method, targets, sent, rejected, reason = arguments[1], {}, 0, 0, ""
  for line in io.lines(arguments[2]) do
    targets[#targets + 1] = line
  end
  content = assert(io.open(arguments[3], "rb")):read("*a")
  local types = { PUT = "application/octet-stream", POST = "application/json" }
  headers = { ["Authorization"] = arguments[4], ["Content-Type"] = types[method] }
end

local function reject(why)
  rejected, reason = rejected + 1, why
end

function request()
  if sent == #targets and method ~= "GET" then
    reject("the list of new names ran out")
  end
  local path, json = targets[sent % #targets + 1]:match("^(%S+) ?(.*)")
  sent = sent + 1
  return wrk.format(method, path, headers, method == "PUT" and content or method == "POST" and json or nil)
end

function response(status, _, body)
  if status ~= 200 and status ~= 201 then
    reject(string.format("status %d %s", status, body:sub(1, 300):gsub("%s+", " ")))
  elseif method == "GET" and body ~= content then
    reject(string.format("wrong content (%d bytes)", #body))
  end
end

function done(summary, latency)
  local errors = summary.errors
  local failed = errors.connect + errors.read + errors.write + errors.timeout + worker:get("rejected")
  io.write(string.format("RESULT %.2f %.2f %.2f %d %s\n", summary.requests / summary.duration * 1e6,
    latency:percentile(50) / 1000, latency:percentile(99) / 1000, failed, worker:get("reason")))
end
