export * from "./certificates.ts";
export * from "./join-token.ts";
export * from "./tls.ts";
