// Browser requests to the `weft ui` server. URLs are relative, so they inherit the token in the page's path.

import { useEffect, useState } from "preact/hooks";
import { emptySnapshot, type Snapshot } from "../snapshot.ts";

/** Live updates put load on the nodes, so they pause after the tab has been hidden for this long. */
const hiddenMs = 300_000;
/** The server sends an update every second, so this much silence means that it is suspended or stuck. */
const maxSilenceMs = 10_000;
/** The browser reconnects after a network error, but not after a rejection. */
const retryMs = 3000;

const unreachable =
  "weft ui is not responding. If it is suspended, resume it. If it has exited, restart it and open the new URL";
const rejected =
  "weft ui rejected the connection. It allows up to four open tabs, and its URL changes on every restart";

/** Subscribes to the live map data, re-rendering on each update. */
export function useSnapshot(): Snapshot {
  const [snapshot, setSnapshot] = useState(emptySnapshot);
  // Why this page gets no updates. The snapshot's own outage is between `weft ui` and the daemon.
  const [outage, setOutage] = useState("");
  const [attempt, setAttempt] = useState(0);
  const isWatched = useIsWatched();
  useEffect(() => {
    if (!isWatched) return setOutage("reconnecting after the tab was inactive");
    const source = new EventSource("snapshot");
    let timer = window.setTimeout(() => setOutage(unreachable), maxSilenceMs);
    source.onmessage = ({ data }) => {
      setSnapshot((before) => ({ ...before, ...JSON.parse(data) }));
      setOutage("");
      clearTimeout(timer);
      timer = window.setTimeout(() => setOutage(unreachable), maxSilenceMs);
    };
    source.onerror = () => {
      const isRejected = source.readyState === EventSource.CLOSED;
      setOutage(isRejected ? rejected : unreachable);
      clearTimeout(timer);
      if (isRejected) timer = window.setTimeout(() => setAttempt(attempt + 1), retryMs);
    };
    return () => {
      clearTimeout(timer);
      source.close();
    };
  }, [isWatched, attempt]);
  return outage === "" ? snapshot : { ...snapshot, outage };
}

function useIsWatched(): boolean {
  const [isWatched, setIsWatched] = useState(true);
  useEffect(() => {
    let timer: number | undefined;
    const update = () => {
      clearTimeout(timer);
      if (document.hidden) timer = window.setTimeout(() => setIsWatched(false), hiddenMs);
      else setIsWatched(true);
    };
    update();
    document.addEventListener("visibilitychange", update);
    return () => document.removeEventListener("visibilitychange", update);
  }, []);
  return isWatched;
}

export type RequestState<T> =
  | { readonly state: "waiting" }
  | { readonly state: "done"; readonly value: T }
  | { readonly state: "failed"; readonly reason: string };

/**
 * GETs `path`, or POSTs `body` to it. Never rejects. The response isn't validated, because the server and the
 * page come from the same build.
 */
export async function request<T>(path: string, body?: object): Promise<RequestState<T>> {
  try {
    const response = await fetch(path, body && { method: "POST", body: JSON.stringify(body) });
    return response.ok
      ? { state: "done", value: await response.json() }
      : { state: "failed", reason: await response.text() };
  } catch {
    return { state: "failed", reason: unreachable }; // fetch errors carry no useful detail
  }
}
