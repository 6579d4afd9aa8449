import { request } from "node:http";
import { text } from "node:stream/consumers";

/** Calls a plugin method the way Docker does, and returns the parsed response. */
export function call(socketPath: string, name: string, body: string): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const sent = request({ socketPath, method: "POST", path: `/${name}` }, (response) =>
      text(response).then((json) => resolve(JSON.parse(json)), reject),
    );
    sent.once("error", reject).end(body);
  });
}
