import { createHash, timingSafeEqual } from "node:crypto";
import type { MiddlewareHandler } from "hono";

/** Allows only same-origin resources and blocks HTML injection (https://www.w3.org/TR/trusted-types/). */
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

const securityHeaders = {
  "Content-Security-Policy": contentSecurityPolicy,
  "Cross-Origin-Opener-Policy": "same-origin",
  "Cross-Origin-Resource-Policy": "same-origin",
  "X-Content-Type-Options": "nosniff",
  "Referrer-Policy": "same-origin", // the URL contains the token
  "Cache-Control": "no-store",
};

/** Adds security headers to every response, including errors. */
export const addSecurityHeaders: MiddlewareHandler = async (context, next) => {
  await next();
  for (const [name, value] of Object.entries(securityHeaders)) context.res.headers.set(name, value);
};

/** Any port is allowed, because `ssh -L` may forward from a different one. */
const loopbackHost = /^(localhost|127(\.\d{1,3}){3}|\[::1\])(:\d+)?$/i;

/** Rejects cross-site requests (CSRF) and DNS rebinding attacks. */
export const rejectCrossSite: MiddlewareHandler = async (context, next) => {
  const {
    host = "",
    origin,
    "sec-fetch-site": site = "none",
    "sec-fetch-dest": destination,
  } = context.req.header();
  if (!loopbackHost.test(host))
    return context.text("weft ui must be accessed via localhost, 127.0.0.1 or [::1]", 403);
  // Allow top-level navigation from any site, such as a link in a web-based terminal.
  const isLink = context.req.method === "GET" && destination === "document";
  const isSameSite = site === "none" || site === "same-origin" || isLink;
  const isSameOrigin = origin === undefined ? context.req.method === "GET" : origin === `http://${host}`;
  return isSameSite && isSameOrigin
    ? next()
    : context.text("weft ui does not allow cross-origin requests", 403);
};

/** Compares a value with a secret in constant time. */
export function secretEquals(given: string, secret: string): boolean {
  const digestOf = (text: string) => createHash("sha256").update(text).digest();
  return timingSafeEqual(digestOf(given), digestOf(secret));
}
