import { decode, encode, RECURSION_DESIRED } from "dns-packet";

export function queryFor(name: string): Buffer {
  return encode({ type: "query", id: 1, flags: RECURSION_DESIRED, questions: [{ type: "A", name }] });
}

/** Builds a DNS response that resolves every name to the same address. */
export function answerTo(query: Buffer): Buffer {
  const { id = 0, questions = [] } = decode(query);
  return encode({
    type: "response",
    id,
    questions,
    answers: questions.map(({ name }) => ({ type: "A", name, ttl: 60, data: "203.0.113.1" })),
  });
}
