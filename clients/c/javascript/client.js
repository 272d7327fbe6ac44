// A binding of the C library through koffi. `call` takes the operation names and arguments in clients/c/README.md.
// Node.js programs can use clients/javascript instead, which needs no native library.
import { promisify } from "node:util";
import koffi from "koffi";
import { parse, stringify } from "./numbers.js";

const STATUSES = [
  ...["ok", "invalid", "not_found", "changed", "denied", "full"],
  ...["unavailable", "unknown", "compacted", "damaged", "file"],
];

/** A call failed. `status` is one of STATUSES; `field`, `found` and `expected` describe an error in the request. */
export class CallError extends Error {
  constructor(status, { text, ...details }) {
    super(text);
    this.status = STATUSES[status];
    Object.assign(this, details);
  }
}

export class Client {
  #free;
  #call;
  #close;
  #client = [null];

  /** `library` is the path of libedge_gateway_c.so; `options` are the options of `eg_open`. */
  constructor(library, options) {
    const functions = koffi.load(library);
    this.#free = functions.func("void eg_free(void *text)");
    this.#close = functions.func("void eg_close(void *client)");
    const outputs = "_Out_ void **answer, _Out_ void **error";
    const call = functions.func(`int eg_call(void *client, const char *name, const char *arguments, ${outputs})`);
    this.#call = promisify(call.async);
    const error = [null];
    const open = functions.func("int eg_open(const char *options, _Out_ void **client, _Out_ void **error)");
    const status = open(JSON.stringify(options), this.#client, error);
    if (status) throw new CallError(status, this.#parseAndFree(error));
  }

  /** Calls `eg_call`. Integers beyond ±(2⁵³ − 1) are bigints. */
  async call(name, args = {}) {
    const response = [null];
    const error = [null];
    const status = await this.#call(this.#client[0], name, stringify(args), response, error);
    if (status) throw new CallError(status, this.#parseAndFree(error));
    return this.#parseAndFree(response);
  }

  /** Closes the client. No call may be in progress. */
  close() {
    this.#close(this.#client[0]);
  }

  #parseAndFree([text]) {
    try {
      return parse(koffi.decode.string(text));
    } finally {
      this.#free(text);
    }
  }
}
