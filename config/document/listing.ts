/*
 * Listings and watches omit outlines, because a program that maps keys to settings would mistake them for settings.
 * Only the name is tested, since key-only listings and removal events have no value.
 */
import { OUTLINE_NAME } from './outline.ts';

export function hasOutlineName(key: string): boolean {
  return key.endsWith(OUTLINE_NAME);
}

/** Filters a listing or a watch. Outlines are shown only for the whole store, or when requested by name. */
export function listingFilter(prefix: string): (key: string) => boolean {
  return prefix === '' || hasOutlineName(prefix) ? () => true : key => !hasOutlineName(key);
}
