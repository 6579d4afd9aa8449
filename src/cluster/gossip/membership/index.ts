export type { MemberRecord } from "./member-record.ts";
export * from "./membership.ts";
export type { MembershipHooks, MembershipInit } from "./membership-init.ts";
export * from "./profile.ts";
