import { addAbortListener } from "node:events";

/**
 * Returns a controller for a `using` declaration, which aborts at the end of the block or when `parent` aborts.
 * The parent's reason is not passed on.
 */
export function abortOnDispose(parent?: AbortSignal): AbortController & Disposable {
  const controller = new AbortController();
  const listener = parent && addAbortListener(parent, () => controller.abort());
  return Object.assign(controller, {
    [Symbol.dispose]() {
      listener?.[Symbol.dispose]();
      controller.abort();
    },
  });
}
