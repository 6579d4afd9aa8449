import { parseAddress, parseInterfaceAddress, parseMac, parsePrefix, WeftError } from "../../core/index.ts";
import { floodMac, hostNetns } from "../../linux/kernel/index.ts";
import { ImperativeDriver } from "./imperative-driver.ts";
import { NativeDriver } from "./native-driver.ts";

/**
 * The API passed to custom drivers. They can't import weft, whose native code loads only once.
 * @experimental
 */
export const driverKit = {
  NativeDriver,
  ImperativeDriver,
  WeftError,
  hostNetns,
  floodMac,
  parseAddress,
  parseInterfaceAddress,
  parseMac,
  parsePrefix,
} as const;
/** The type of {@link driverKit}. @experimental */
export type DriverKit = typeof driverKit;
