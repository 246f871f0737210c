// biome-ignore-all lint/style/noRestrictedImports: this is where a client gets the real platform
import { type Platform, systemPlatform } from '../../src/ports/platform.ts';
import { foregroundClock } from '../../src/ports/system-clock.ts';

let current: Platform = { ...systemPlatform, clock: foregroundClock };

/** The platform of new clients and of CLI commands. A client keeps the one that it was created with. */
export function currentPlatform(): Platform {
  return current;
}

/** Lets the simulator run clients and commands without an option in their public API. Returns the previous platform. */
export function replacePlatform(platform: Platform): Platform {
  const previous = current;
  current = platform;
  return previous;
}
