-- Requests for `wrk`, to one of the systems that scripts/compare has side by side: SYSTEM KIND RUN, then a token for ours, and
-- for Garage the files with the paths that were signed before, by thread.
-- Each thread has names of its own, and a read asks for what the first writes of the run RUN have made.

local FILE_BYTES = 4096
-- Fewer than any run writes.
local READ = 20
local threads = 0

function setup(thread)
  thread:set("id", threads)
  threads = threads + 1
end

local ALPHABET = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"

-- Of text whose length is a multiple of three.
local function base64(text)
  return (text:gsub("...", function(three)
    local a, b, c = three:byte(1, 3)
    local all = a * 65536 + b * 256 + c
    local digits = ""
    for _, part in ipairs({ 262144, 4096, 64, 1 }) do
      local at = math.floor(all / part) % 64 + 1
      digits = digits .. ALPHABET:sub(at, at)
    end
    return digits
  end))
end

function init(arguments)
  system, kind, run = arguments[1], arguments[2], arguments[3]
  count = 0
  body = string.rep("0123456789abcdef", FILE_BYTES / 16)
  headers = { ["Content-Type"] = "application/octet-stream" }
  if system == "garage" then
    signed = {}
    for path in io.lines(arguments[4] .. "-" .. id) do
      signed[#signed + 1] = path
    end
  elseif arguments[4] then
    headers["Authorization"] = "Bearer " .. arguments[4]
  end
  first = 1
  if kind == "fetch" then
    -- Other files, without their first bytes: a directory node keeps only what it has read whole.
    kind, first, headers["Range"] = "read", READ + 1, "bytes=1-"
  end
end

function request()
  local number = count
  count = count + 1
  if kind == "read" then
    -- wrk takes the first request of a run for itself.
    number = number % READ + first
  end
  if system == "garage" then
    local path = signed[(math.max(number, 1) - 1) % #signed + 1]
    return kind == "read" and wrk.format("GET", path) or wrk.format("PUT", path, headers, body)
  end
  local name = string.format("%s-%02d-%08d", run, id, number)
  if system == "etcd" then
    name = name .. string.rep("-", -#name % 3)
    return wrk.format("POST", "/v3/kv/put", headers, string.format('{"key":"%s","value":"MDAw"}', base64(name)))
  end
  if kind == "commit" then
    headers["Content-Type"] = "application/json"
    return wrk.format("POST", "/mkdir", headers, string.format('{"path":"/%s"}', name))
  end
  if system == "seaweedfs" then
    local path = "/bench/" .. name
    return kind == "read" and wrk.format("GET", path) or wrk.format("PUT", path .. "?fsync=true", headers, body)
  end
  local path = "?path=/" .. name
  return kind == "read" and wrk.format("GET", "/read" .. path, headers) or wrk.format("PUT", "/write" .. path, headers, body)
end

function done(summary, latency)
  local errors = summary.errors
  local failed = errors.connect + errors.read + errors.write + errors.status + errors.timeout
  io.write(string.format("RESULT %.0f %.1f %.1f %d\n", (summary.requests - errors.status) / summary.duration * 1e6,
    latency:percentile(50) / 1000, latency:percentile(99) / 1000, failed))
end
