-- The requests of `registry.py`, for wrk with one thread. Every response is checked, and the first bad one ends the run.
--
--   wrk -t1 -s registry.lua URL -- lookup COUNT               asks for the ids 1 to COUNT in turn, for wrk's duration
--   wrk -t1 -s registry.lua URL -- register COUNT FIRST BODY  registers up to COUNT schemas, each under a new subject
--
-- NUMBER in BODY stands for a schema's number, which counts from FIRST. The last line of the output is JSON.

local ffi = require("ffi")
ffi.cdef("int getpid(void); int kill(int pid, int signal);")
local SIGINT = 2

local base = wrk.path:gsub("/$", "")
local worker

-- Global, because `done` runs in another interpreter and can read only globals.
successes, failure = 0, nil

-- Without the signal, wrk would sleep for the rest of its duration.
local function finish()
  wrk.thread:stop()
  ffi.C.kill(ffi.C.getpid(), SIGINT)
end

local function fail(status, body)
  failure = failure or status .. " " .. body
  finish()
end

local function lookup(count)
  local requests, id = {}, 0
  for each = 1, count do
    requests[each] = wrk.format("GET", base .. "/schemas/ids/" .. each)
  end
  function request()
    id = id % count + 1
    return requests[id]
  end
  function response(status, _, body)
    if status ~= 200 or not body:find("com.example.orders", 1, true) then return fail(status, body) end
    successes = successes + 1
  end
end

local function register(count, first, template)
  local headers = { ["Content-Type"] = "application/vnd.schemaregistry.v1+json" }
  local number, ids = first - 1, {}
  function request()
    number = number + 1
    local body = template:gsub("NUMBER", number)
    return wrk.format("POST", base .. "/subjects/orders-" .. number .. "-value/versions", headers, body)
  end
  function response(status, _, body)
    local id = body:match('"id"%s*:%s*(%d+)')
    if status ~= 200 or not id or ids[id] then return fail(status, body) end
    ids[id], successes = true, successes + 1
    if successes == count then finish() end
  end
end

function setup(thread)
  worker = thread
end

function init(args)
  local start = ({ lookup = lookup, register = register })[args[1]]
  start(tonumber(args[2]), tonumber(args[3]), args[4])
end

function done(summary)
  local errors = summary.errors
  local lost = errors.connect + errors.read + errors.write + errors.timeout
  local reason = worker:get("failure") or lost > 0 and lost .. " socket errors or timeouts"
  if reason then
    io.stderr:write(reason, "\n")
    os.exit(1)
  end
  print(string.format('{"successes": %d, "seconds": %f}', worker:get("successes"), summary.duration / 1e6))
end
