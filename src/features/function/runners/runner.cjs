// SPDX-License-Identifier: Apache-2.0
// Runs one function for the server, which embeds this file. ../frames.h describes the frames on descriptor 3.
"use strict";

const { Buffer } = require("node:buffer"); // the globals are getters, and slower
const { Console } = require("node:console");
const channels = require("node:diagnostics_channel");
const fs = require("node:fs");
const { performance } = require("node:perf_hooks");
const vm = require("node:vm");

const SOCKET = 3;
const READY = 1;
const FRAME = { LOADED: 17, NOT_LOADED: 18, RESULTS: 20, LAST: 21, PRINT: 22, LOOKUP: 23, VALUE: 24, THREAD: 26 };
const IS_CAREFUL = 1;
const HAS_BUCKET = 2;
const MARK = 0xffffffff;
const HEAD_BYTES = 5;

const FLUSH_MS = 20; // results are held back no longer
const FLUSH_BYTES = 256 * 1024;
const BATCH_MS = 1000; // the batch then ends early
const BATCH_BYTES = 8 * 1024 * 1024;
const CACHE_BYTES = 8 * 1024 * 1024;
const PRINTS_PER_SECOND = 200;
const TEXT_LENGTH = 4096;
const IDLE_CONNECTION_MS = 500; // less than the time after which web servers close one
const SOCKETS_MAX = 20; // of each protocol; the sandbox allows 64 descriptors
const THREADS = channels.channel("worker_threads"); // reports each new Worker

/** @typedef {Record<string, string | string[]>} Headers */
/** @typedef {(payload: Buffer, headers: Headers, inputs: Record<string, string>) => unknown} Handler */

// ---- frames ----

/** Sends a frame whose body follows HEAD_BYTES of room. @param {number} kind @param {Buffer} frame */
function sendFrame(kind, frame) {
  frame.writeUInt32LE(frame.length - HEAD_BYTES, 0);
  frame[4] = kind;
  for (let at = 0; at < frame.length; ) at += fs.writeSync(SOCKET, frame, at);
}

/** @param {number} kind @param {string} text */
function sendText(kind, text = "") {
  sendFrame(kind, Buffer.from(" ".repeat(HEAD_BYTES) + text.slice(0, TEXT_LENGTH)));
}

/** @param {number} size */
function readBytes(size) {
  const bytes = Buffer.allocUnsafe(size);
  for (let at = 0; at < size; ) {
    const count = fs.readSync(SOCKET, bytes, at, size - at, null);
    if (count === 0) process.exit(0);
    at += count;
  }
  return bytes;
}

/** A frame from the server, which is read from front to back. */
class Frame {
  constructor() {
    const head = readBytes(HEAD_BYTES);
    this.kind = head[4];
    this.body = readBytes(head.readUInt32LE(0));
    this.at = 0;
  }

  number() {
    this.at += 4;
    return this.body.readUInt32LE(this.at - 4);
  }

  bytes() {
    const size = this.number();
    this.at += size;
    return this.body.subarray(this.at - size, this.at);
  }
}

/** The results that are not yet sent. */
class Results {
  buffer = Buffer.allocUnsafe(2 * FLUSH_BYTES);
  end = HEAD_BYTES;

  /** @param {number} size */
  reserve(size) {
    if (this.end + size > this.buffer.length) this.buffer = Buffer.concat([this.buffer], this.end + size + FLUSH_BYTES);
  }

  /** @param {number} value */
  number(value) {
    this.reserve(4);
    this.end = this.buffer.writeUInt32LE(value, this.end);
  }

  /** @param {string | Uint8Array} text @param {number} size */
  text(text, size = Buffer.byteLength(text)) {
    this.number(size);
    this.reserve(size);
    if (typeof text === "string") this.buffer.write(text, this.end);
    else this.buffer.set(text, this.end);
    this.end += size;
  }

  /** @param {number} kind */
  flush(kind) {
    if (this.end > HEAD_BYTES) sendFrame(kind, this.buffer.subarray(0, this.end));
    this.end = HEAD_BYTES;
  }
}

// ---- console.log: each call is sent at once, so that a crash does not lose it ----

let printWindowEnd = 0;
let printCount = 0;

/** @param {unknown} text */
function print(text) {
  if (performance.now() >= printWindowEnd) [printWindowEnd, printCount] = [performance.now() + 1000, 0];
  printCount++;
  if (printCount <= PRINTS_PER_SECOND) sendText(FRAME.PRINT, String(text));
  else if (printCount === PRINTS_PER_SECOND + 1) sendText(FRAME.PRINT, "(further lines of this second are left out)");
  return true;
}

// ---- JSON with large integers ----

const BIG = `big${Math.random().toString(36).slice(2)}${Math.random().toString(36).slice(2)}:`; // marks one in a string
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d+(?:[.eE][\d.eE+-]*)?/g;
const MARKED = new RegExp(`"${BIG}(-?\\d+)"`, "g");

/** Like JSON.parse, but an integer that a number would round becomes a BigInt. @param {string | Buffer} json */
function parse(json) {
  const text = json.toString();
  const plain = JSON.parse(text);
  if (!/\d{16}/.test(text)) return plain;
  const marked = text.replace(TOKEN, (token) =>
    /^-?\d{16,}$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${BIG}${token}"` : token,
  );
  if (marked.length === text.length) return plain;
  return JSON.parse(marked, (_, value) =>
    typeof value === "string" && value.startsWith(BIG) ? BigInt(value.slice(BIG.length)) : value,
  );
}

/** Like JSON.stringify, but writes a BigInt as an integer. @param {unknown} value */
function stringify(value) {
  const text = JSON.stringify(value, (_, item) => (typeof item === "bigint" ? BIG + item : item));
  return text?.includes(BIG) ? text.replace(MARKED, "$1") : text;
}

// ---- fetch: its HTTP parser is WebAssembly, which needs the compiler. So node:http carries its requests ----

/**
 * @typedef {import("node:http").IncomingMessage} Answer
 * @typedef {{origin: string, path: string, method: string, headers: Headers, body?: Uint8Array | AsyncIterable<Uint8Array>}} Dispatch
 * @typedef {Record<string, (...parts: unknown[]) => unknown>} Callbacks
 */

/** The pools of connections that the function may have used, by the name of their module. @type {Map<string, import("node:http").Agent>} */
const agents = new Map();

/** While the runner waits for a batch, Node.js does not notice that a server closes a connection. */
function closeIdleConnections() {
  for (const agent of agents.values()) for (const socket of Object.values(agent.freeSockets).flat()) socket?.destroy();
}

/** Gives the callbacks of fetch before Node.js 26 the later form. @param {Callbacks} old @returns {Callbacks} */
function modernCallbacks(old) {
  /** @typedef {{abort: () => void, pause: () => void, resume: () => void, rawHeaders: Buffer[]}} Control */
  const control = (/** @type {unknown} */ given) => /** @type {Control} */ (given);
  return {
    onRequestStart: (c) => old.onConnect(control(c).abort),
    onResponseStart: (c, status, _, text) => old.onHeaders(status, control(c).rawHeaders, control(c).resume, text),
    onResponseData: (c, chunk) => old.onData(chunk) === false && control(c).pause(),
    onResponseEnd: () => old.onComplete([]),
    onResponseError: (_, error) => old.onError(error),
  };
}

/** Sends one request of fetch, which itself follows redirects and decompresses. @param {Dispatch} options @param {Callbacks} given */
function dispatch({ origin, path, method, headers, body }, given) {
  const callbacks = given.onRequestStart ? given : modernCallbacks(given);
  const http = require(origin.startsWith("https:") ? "node:https" : "node:http");
  const agent = agents.get(new URL(origin).protocol) ?? new http.Agent({ keepAlive: true, maxTotalSockets: SOCKETS_MAX });
  agents.set(new URL(origin).protocol, agent);
  /** @type {Answer | undefined} */
  let answer;
  let hasEnded = false;
  const request = http.request(origin, { path, method, headers, agent });
  const fail = (/** @type {unknown} */ error) => {
    if (hasEnded) return;
    hasEnded = true;
    request.destroy();
    callbacks.onResponseError(control, error ?? new Error("the request was aborted"));
  };
  const control = { abort: fail, pause: () => answer?.pause(), resume: () => answer?.resume(), rawHeaders: [Buffer.alloc(0)] };
  request.on("error", fail).on("response", (/** @type {Answer} */ response) => {
    answer = response;
    control.rawHeaders = response.rawHeaders.map((text) => Buffer.from(text, "latin1"));
    response.on("error", fail).on("data", (chunk) => hasEnded || callbacks.onResponseData(control, chunk));
    response.on("end", () => {
      if (!hasEnded) callbacks.onResponseEnd(control, response.trailers);
      hasEnded = true;
    });
    callbacks.onResponseStart(control, response.statusCode, response.headers, response.statusMessage);
  });
  callbacks.onRequestStart(control, {});
  if (!body || body instanceof Uint8Array) request.end(body ?? undefined);
  else require("node:stream").Readable.from(body).on("error", fail).pipe(request);
  return true;
}

function installFetch() {
  const builtIn = globalThis.fetch;
  const dispatcher = /** @type {never} */ ({ dispatch });
  globalThis.fetch = async (input, init) => {
    // The runner may not have polled its sockets for long; closed ones leave the pool in the second turn.
    for (let turn = 0; turn < 2; turn++) await new Promise((done) => setImmediate(done));
    return builtIn(init instanceof Request ? new Request(input, init) : input, { ...init, dispatcher });
  };
}

/** Returns true for the error with which fetch's own parser fails to load. @param {unknown} error */
function isOfUnusedParser(error) {
  return error instanceof ReferenceError && String(error.stack).includes("lazyllhttp");
}

// ---- headers and results ----

/** @param {Buffer} block */
function parseHeaders(block) {
  /** @type {Headers} */
  const headers = {};
  if (block.length === 0) return headers;
  for (const line of block.toString().split("\r\n").slice(1)) {
    const colon = line.indexOf(":");
    if (colon <= 0) continue;
    const name = line.slice(0, colon);
    const value = line.slice(colon + 1).trim();
    const before = Object.hasOwn(headers, name) ? headers[name] : undefined;
    if (Array.isArray(before)) before.push(value);
    else headers[name] = before === undefined ? value : [before, value];
  }
  return headers;
}

/** @param {unknown} headers */
function formatHeaders(headers) {
  if (typeof headers !== "object" || headers === null || Array.isArray(headers) || headers instanceof Map) {
    throw new TypeError("the headers must be a plain object");
  }
  let lines = "";
  for (const [name, values] of Object.entries(headers)) {
    if (!/^[!-9;-~]+$/.test(name)) throw new TypeError(`${JSON.stringify(name)} is not the name of a header`);
    for (const value of Array.isArray(values) ? values : [values]) {
      if (value === undefined) continue;
      if (typeof value === "object" || typeof value === "function" || /[\r\n]/.test(String(value))) {
        throw new TypeError(`the header ${name} must be one line of text`);
      }
      lines += `${name}: ${value}\r\n`;
    }
  }
  return lines && `NATS/1.0\r\n${lines}\r\n`;
}

/** A repeated header counts as changed, because both share its array. @param {Headers} headers @param {Headers} original */
function isUnchanged(headers, original) {
  for (const name in headers) if (typeof headers[name] !== "string" || headers[name] !== original[name]) return false;
  for (const name in original) if (!Object.hasOwn(headers, name)) return false;
  return true;
}

/** @param {unknown} value @returns {value is string | Uint8Array} */
function isPayload(value) {
  return typeof value === "string" || value instanceof Uint8Array;
}

/**
 * Returns the payload and the headers of one message in a result.
 * @param {unknown} message @param {Headers} headers @returns {[unknown, unknown]}
 */
function messageParts(message, headers) {
  if (typeof message !== "object" || message === null || isPayload(message)) return [message, headers];
  const { payload, headers: given, ...rest } = /** @type {Record<string, unknown>} */ (message);
  if (!("payload" in message) || Object.keys(rest).length > 0) {
    throw new TypeError("an object as a result has only payload and headers: use thebes.stringify for a JSON payload");
  }
  return [payload, given ?? headers];
}

/** Returns the message of an error without the literals and functions that V8 quotes from the source. @param {Error} error */
function withoutSource(error) {
  const message = String(error.message);
  if (error.name === "DataCloneError") return "a value could not be cloned";
  if (error instanceof SyntaxError) return message.replace(/^(Invalid regular expression: )\/.*\//s, "$1/***/");
  const quotesCode = error instanceof TypeError && /is not (a function|a constructor|(async )?iterable)|^Cannot destructure/.test(message);
  return quotesCode ? message.replace(/".*"|\/.*\//s, "***") : message;
}

/** Returns the reason for which fetch has failed. @param {Error} cause */
function causeText(cause) {
  const { code, syscall, message } = /** @type {NodeJS.ErrnoException} */ (cause instanceof AggregateError ? cause.errors[0] : cause);
  return code === "EPERM" && syscall === "connect" ? "connections need the setting functions.allow_network" : message;
}

class Runner {
  results = new Results();
  /** @type {Map<string, Buffer | null>} */
  cache = new Map();
  cacheBytes = 0;
  lookupCount = 0;
  hasBucket = false;
  isHandling = false;

  /** @param {Frame} load */
  constructor(load) {
    this.outputsMax = load.number();
    this.bytesMax = load.number();
    this.lookupsMax = load.number();
    this.file = load.bytes().toString();
    this.source = load.bytes().toString();
  }

  /** Returns the error in one line, with the last place in the function's file. @param {unknown} error */
  describe(error) {
    if (!(error instanceof Error)) return `the function threw ${String(error).slice(0, 400)}`;
    if (error instanceof RangeError && /allocation failed|allocate memory/i.test(error.message)) {
      // The next message must not inherit what this one has allocated.
      fs.writeSync(2, "RangeError: out of memory\n");
      process.exit(1);
    }
    const line = new RegExp(`(?:^|[( ])${this.file}:(\\d+)`, "m").exec(error.stack ?? "")?.[1];
    const cause = error.message === "fetch failed" && error.cause instanceof Error ? `: ${causeText(error.cause)}` : "";
    const text = `${error.name}: ${(withoutSource(error) + cause).slice(0, 400)}`.replaceAll("\n", " ");
    return line ? `${text} (${this.file}, line ${line})` : text;
  }

  /** @returns {Handler} */
  load() {
    const thebes = Object.freeze({ parse, stringify, lookup: (/** @type {unknown} */ key) => this.lookup(String(key)) });
    const output = /** @type {NodeJS.WritableStream} */ (/** @type {unknown} */ ({ write: print }));
    Object.assign(globalThis, { thebes, console: new Console({ stdout: output, ignoreErrors: false }) });
    const source = this.source.replace(/^export\s+(default\s+)?(?=(async\s+)?(function|const|let)\s)/gm, "");
    const names = ["module", "exports", "require"];
    vm.compileFunction(source, names, { filename: this.file }); // reports syntax errors without the added line
    const body = `${source}\n;return typeof handler === "function" ? handler : module.exports?.handler ?? module.exports`;
    const module = { exports: {} };
    const importer = (/** @type {string} */ name) => {
      if (/^(node:)?https?$/.test(name)) agents.set(name, require(name).globalAgent);
      return name === "thebes" ? thebes : require(name);
    };
    const handler = vm.compileFunction(body, names, { filename: this.file })(module, module.exports, importer);
    if (typeof handler !== "function") throw new Error("the source must define handler(payload, headers, inputs)");
    return handler;
  }

  /** Returns the value of a key in the flow's bucket, or null. @param {string} key */
  lookup(key) {
    if (!this.hasBucket || !this.isHandling) {
      throw new Error("lookup works inside handler, and needs a bucket: give the flow --bucket");
    }
    let value = this.cache.get(key);
    if (value === undefined) {
      if (++this.lookupCount > this.lookupsMax) throw new Error(`a message may look up at most ${this.lookupsMax} keys`);
      this.results.flush(FRAME.RESULTS);
      sendText(FRAME.LOOKUP, key);
      const answer = new Frame();
      value = answer.kind === FRAME.VALUE ? answer.body : null;
      this.cacheBytes += key.length + answer.body.length;
      if (this.cacheBytes <= CACHE_BYTES) this.cache.set(key, value);
    }
    return value && Buffer.from(value);
  }

  /**
   * Adds a result, and returns the size of its messages. Adds nothing if it throws.
   * @param {unknown} result @param {Buffer} block @param {Headers} headers @param {Headers} original
   */
  encode(result, block, headers, original) {
    const outputs = [];
    let total = 0;
    for (const message of Array.isArray(result) ? result : [result]) {
      const [payload, given] = messageParts(message, headers);
      if (payload === undefined || payload === null) continue;
      if (!isPayload(payload)) {
        throw new TypeError(`a payload must be a Buffer or a string, not ${typeof payload}: use thebes.stringify`);
      }
      const header = given === headers && isUnchanged(headers, original) ? null : formatHeaders(given);
      const size = Buffer.byteLength(payload);
      total += size + Buffer.byteLength(header ?? block);
      outputs.push({ header, payload, size });
      if (outputs.length > this.outputsMax) throw new RangeError(`a result has at most ${this.outputsMax} messages`);
      if (total > this.bytesMax) throw new RangeError(`a result has at most ${this.bytesMax} bytes`);
    }
    this.results.number(outputs.length);
    for (const { header, payload, size } of outputs) {
      if (header === null) this.results.number(MARK);
      else this.results.text(header);
      this.results.text(payload, size);
    }
    return total + 64 * outputs.length;
  }

  /** @param {Handler} handler @param {Frame} batch */
  async run(handler, batch) {
    const flags = batch.number();
    const inputs = JSON.parse(batch.bytes().toString());
    [this.hasBucket, this.cache, this.cacheBytes] = [(flags & HAS_BUCKET) !== 0, new Map(), 0];
    const start = performance.now();
    let flushed = start;
    let size = 0;
    for (let left = batch.number() - 1; ; left--) {
      const block = batch.bytes();
      const payload = batch.bytes();
      this.lookupCount = 0;
      this.isHandling = true;
      try {
        const original = parseHeaders(block);
        const headers = { ...original };
        const result = handler(payload, headers, { ...inputs });
        size += this.encode(result instanceof Promise ? await result : result, block, headers, original);
      } catch (error) {
        const reason = this.describe(error);
        print(reason);
        this.results.number(MARK);
        this.results.text(reason);
      }
      this.isHandling = false;
      const now = performance.now();
      if (left === 0 || size >= BATCH_BYTES || now - start >= BATCH_MS) break;
      if (flags & IS_CAREFUL || this.results.end >= FLUSH_BYTES || now - flushed >= FLUSH_MS) {
        this.results.flush(FRAME.RESULTS);
        flushed = now;
      }
    }
    this.results.flush(FRAME.LAST);
  }
}

/** Node.js 18 does not publish on the channel, and its event `worker` can come after the call has ended. */
function reportThreads() {
  THREADS.subscribe(() => sendText(FRAME.THREAD));
  if (Number.parseInt(process.versions.node) >= 20) return;
  const threads = require("node:worker_threads");
  threads.Worker = new Proxy(threads.Worker, {
    construct(target, parameters, newTarget) {
      const worker = Reflect.construct(target, parameters, newTarget);
      sendText(FRAME.THREAD);
      return worker;
    },
  });
}

async function main() {
  const authorities = process.argv[4];
  if (authorities) process.env.SSL_CERT_FILE = authorities; // for OpenSSL, and not for the function
  process.env = {};
  installFetch();
  sendText(READY);
  const runner = new Runner(new Frame());
  // Node.js would print the line of the source.
  process.on("uncaughtException", (error) => {
    print(`uncaught exception: ${runner.describe(error)}`);
    process.exit(1);
  });
  // Timers run only while a handler waits, but a Worker runs at any time. The server ends it with the process.
  reportThreads();
  let handler;
  try {
    handler = runner.load();
  } catch (error) {
    sendText(FRAME.NOT_LOADED, runner.describe(error));
    process.exit(0);
  }
  sendText(FRAME.LOADED);
  // A promise that is never settled must run into the deadline, and a forgotten one must not fail another message.
  setInterval(() => undefined, 1 << 30);
  process.on("unhandledRejection", (error) => isOfUnusedParser(error) || print(`unhandled rejection: ${runner.describe(error)}`));
  for (;;) {
    const start = performance.now();
    const batch = new Frame();
    if (performance.now() - start >= IDLE_CONNECTION_MS) closeIdleConnections();
    await runner.run(handler, batch);
  }
}

main().catch((error) => {
  fs.writeSync(2, `${error}\n`);
  process.exit(1);
});
