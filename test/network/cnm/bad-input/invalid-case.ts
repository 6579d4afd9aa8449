import type { Controller, NetworkOptions } from "../../../../src/network/cnm/index.ts";

export type InvalidCase = readonly [
  what: string,
  attempt: (controller: Controller) => Promise<unknown>,
  code: string,
  message: RegExp,
];

export const subnets = (
  ...list: NonNullable<NonNullable<NetworkOptions["ipam"]>["subnets"]>
): NetworkOptions => ({
  ipam: { subnets: list },
});
/** Returns network options with one driver option. */
export const options = (name: string, value: string): NetworkOptions => ({ options: { [name]: value } });
/** Returns a call that creates a bridge network. */
export const bridge =
  (name: string, more: NetworkOptions = {}) =>
  (controller: Controller) =>
    controller.createNetwork("bridge", name, more);

export const bridgeName = "com.docker.network.bridge.name";
export const longName = "x".repeat(300);
