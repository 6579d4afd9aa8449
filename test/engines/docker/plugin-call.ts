import { request } from "node:http";
import { text } from "node:stream/consumers";

/** Sends a message as Docker does, and returns the answer. */
export function call(socketPath: string, name: string, body: string): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const sent = request({ socketPath, method: "POST", path: `/${name}` }, (response) =>
      text(response).then((answer) => resolve(JSON.parse(answer)), reject),
    );
    sent.once("error", reject).end(body);
  });
}
