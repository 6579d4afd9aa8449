// The page's requests to `weft ui`. Their paths are relative, so each has the token.

import { useEffect, useState } from "preact/hooks";
import { emptyFabric, type Fabric } from "../fabric.ts";

/** Watching costs the nodes some work, so it pauses when the page has been hidden for so many ms. */
const hiddenMs = 300_000;

const ended = "weft ui does not answer: if it has ended, start it again, and open its new address";
const refused =
  "weft ui has refused this page: it serves four pages at a time, and has a new address after each start";

/** Returns the fabric, and renders again when it changes. */
export function useFabric(): Fabric {
  const [fabric, setFabric] = useState(emptyFabric);
  const isWatched = useIsWatched();
  useEffect(() => {
    const change = (fields: Partial<Fabric>) => setFabric((before) => ({ ...before, ...fields }));
    if (!isWatched) return change({ outage: "the page was hidden, and is catching up" });
    const source = new EventSource("fabric"); // it connects again by itself
    source.onmessage = ({ data }) => change(JSON.parse(data));
    source.onerror = () => change({ outage: source.readyState === EventSource.CLOSED ? refused : ended });
    return () => source.close();
  }, [isWatched]);
  return fabric;
}

function useIsWatched(): boolean {
  const [isWatched, setIsWatched] = useState(true);
  useEffect(() => {
    let timer: number | undefined;
    const look = () => {
      clearTimeout(timer);
      if (document.hidden) timer = window.setTimeout(() => setIsWatched(false), hiddenMs);
      else setIsWatched(true);
    };
    look();
    document.addEventListener("visibilitychange", look);
    return () => document.removeEventListener("visibilitychange", look);
  }, []);
  return isWatched;
}

/** How far a request has got. */
export type Answer<T> =
  | { readonly state: "waiting" }
  | { readonly state: "done"; readonly value: T }
  | { readonly state: "failed"; readonly reason: string };

/** Gets a path, or posts `body` to it. Never rejects. The server and the page come from one build, so no schema checks the answer. */
export async function request<T>(path: string, body?: object): Promise<Answer<T>> {
  try {
    const response = await fetch(path, body && { method: "POST", body: JSON.stringify(body) });
    return response.ok
      ? { state: "done", value: await response.json() }
      : { state: "failed", reason: await response.text() };
  } catch {
    return { state: "failed", reason: ended }; // browsers tell no more than that it has failed
  }
}
