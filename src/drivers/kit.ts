import { parseAddress, parseMac, WeftError } from "../core/index.ts";
import { floodMac, hostNetns } from "../kernel/index.ts";
import { ImperativeDriver } from "./imperative-driver.ts";
import { NativeDriver } from "./native-driver.ts";

/** What a driver's module gets from the daemon. It cannot import weft, because a process can load the native parts only once. */
export const driverKit = {
  NativeDriver,
  ImperativeDriver,
  WeftError,
  hostNetns,
  floodMac,
  parseAddress,
  parseMac,
} as const;
export type DriverKit = typeof driverKit;
