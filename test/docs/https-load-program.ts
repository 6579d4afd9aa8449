// Sends ten HTTPS POSTs a second to each address, and prints a LoggedRequest for each. Every other one reuses a
// connection. Nothing is retried: unlike a GET, not even the proxy repeats a POST.
import { readFileSync } from "node:fs";
import { Agent, request } from "node:https";
import { text } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";

export interface LoggedRequest {
  readonly address: string;
  /** In ms since the epoch. */
  readonly sent: number;
  /** An HTTP status other than 200, or an error code. */
  readonly error: string | undefined;
}

const [domain = "", caFile = "", ...addresses] = process.argv.slice(2);
const ca = readFileSync(caFile);
const pool = new Agent({ keepAlive: true });
const intervalMs = 100;
const maxRequests = 18_000;

function post(host: string, agent: Agent | false): Promise<string | undefined> {
  return new Promise<string | undefined>((resolve, reject) => {
    const options = { host, agent, ca, servername: domain, method: "POST", headers: { host: domain } };
    request({ ...options, signal: AbortSignal.timeout(10_000) }, (response) => {
      const { statusCode } = response;
      resolve(text(response).then(() => (statusCode === 200 ? undefined : String(statusCode))));
    })
      .on("error", reject)
      .end("order");
  }).catch((error: NodeJS.ErrnoException) => error.code ?? error.message);
}

/** Doesn't wait for responses, so that a request that hangs hides no others. Prints in the order of sending. */
async function load(address: string): Promise<void> {
  let printed = Promise.resolve();
  for (let count = 0; count < maxRequests; count++) {
    const [sent, result] = [Date.now(), post(address, count % 2 === 0 && pool)];
    printed = printed.then(async () =>
      console.log(JSON.stringify({ address, sent, error: await result } satisfies LoggedRequest)),
    );
    await delay(intervalMs);
  }
}

await Promise.all(addresses.map(load));
