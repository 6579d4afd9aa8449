import { createHash, timingSafeEqual } from "node:crypto";
import type { MiddlewareHandler } from "hono";

/** The page may load only its own script and style, and may not turn a text into markup (https://www.w3.org/TR/trusted-types/). */
const contentSecurityPolicy = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
  "trusted-types 'none'",
].join("; ");

const answerHeaders = {
  "Content-Security-Policy": contentSecurityPolicy,
  "Cross-Origin-Opener-Policy": "same-origin",
  "Cross-Origin-Resource-Policy": "same-origin",
  "X-Content-Type-Options": "nosniff",
  "Referrer-Policy": "same-origin", // the address has the token
  "Cache-Control": "no-store",
};

/** Gives every answer the strict headers, also a refusal and an error. */
export const addStrictHeaders: MiddlewareHandler = async (context, next) => {
  await next();
  for (const [name, value] of Object.entries(answerHeaders)) context.res.headers.set(name, value);
};

/** Any port will do, because `ssh -L` may lead here from another one. */
const loopbackHost = /^(localhost|127(\.\d{1,3}){3}|\[::1\])(:\d+)?$/i;

/** Refuses what other web sites send through the user's browser, also by a name of theirs that leads to the loopback. */
export const refuseOtherSites: MiddlewareHandler = async (context, next) => {
  const {
    host = "",
    origin,
    "sec-fetch-site": site = "none",
    "sec-fetch-dest": destination,
  } = context.req.header();
  if (!loopbackHost.test(host))
    return context.text("weft ui answers only as localhost, 127.0.0.1 or [::1]", 403);
  // A link may come from anywhere, such as from a terminal in a web page.
  const isLink = context.req.method === "GET" && destination === "document";
  const isOwnSite = site === "none" || site === "same-origin" || isLink;
  const isOwnOrigin = origin === undefined ? context.req.method === "GET" : origin === `http://${host}`;
  return isOwnSite && isOwnOrigin ? next() : context.text("weft ui answers only its own page", 403);
};

/** Compares in a time that tells nothing about the secret. */
export function isSecret(given: string, secret: string): boolean {
  const digestOf = (text: string) => createHash("sha256").update(text).digest();
  return timingSafeEqual(digestOf(given), digestOf(secret));
}
