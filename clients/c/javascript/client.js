// The C library by koffi: a client whose `call` has the names and arguments of clients/c/README.md.
// Programs for Node.js have clients/javascript, which needs no library.
import { promisify } from "node:util";
import koffi from "koffi";
import { parse, stringify } from "./numbers.js";

const STATUSES = [
  ...["ok", "invalid", "not_found", "changed", "denied", "full"],
  ...["unavailable", "unknown", "compacted", "damaged", "file"],
];

/** `status`: one of STATUSES; `field`, `found` and `expected` say what is wrong in a request. */
export class CallError extends Error {
  constructor(status, { text, ...more }) {
    super(text);
    this.status = STATUSES[status];
    Object.assign(this, more);
  }
}

export class Client {
  #free;
  #call;
  #close;
  #client = [null];

  /** `library`: the path of libedge_gateway_c.so; `options` as of `eg_open`. */
  constructor(library, options) {
    const functions = koffi.load(library);
    this.#free = functions.func("void eg_free(void *text)");
    this.#close = functions.func("void eg_close(void *client)");
    const places = "_Out_ void **answer, _Out_ void **error";
    const call = functions.func(`int eg_call(void *client, const char *name, const char *arguments, ${places})`);
    this.#call = promisify(call.async);
    const error = [null];
    const open = functions.func("int eg_open(const char *options, _Out_ void **client, _Out_ void **error)");
    const status = open(JSON.stringify(options), this.#client, error);
    if (status) throw new CallError(status, this.#taken(error));
  }

  /** As `eg_call`. Integers beyond ±(2⁵³ − 1) are bigints. */
  async call(name, words = {}) {
    const answer = [null];
    const error = [null];
    const status = await this.#call(this.#client[0], name, stringify(words), answer, error);
    if (status) throw new CallError(status, this.#taken(error));
    return this.#taken(answer);
  }

  /** No call may be under way. */
  close() {
    this.#close(this.#client[0]);
  }

  #taken([text]) {
    try {
      return parse(koffi.decode(text, "char", -1));
    } finally {
      this.#free(text);
    }
  }
}
