/*
 * An outline is for readers of documents. A program that maps the keys of a prefix to settings would take one for a
 * setting, so listings and watches leave it out. The name alone decides, since a list of keys or a removal has no value.
 */
import { OUTLINE_NAME } from './outline.ts';

export function hasOutlineName(key: string): boolean {
  return key.endsWith(OUTLINE_NAME);
}

/** Which keys a listing or a watch of a prefix shows. Outlines are in that of the whole store, and of their own key. */
export function listingFilter(prefix: string): (key: string) => boolean {
  return prefix === '' || hasOutlineName(prefix) ? () => true : key => !hasOutlineName(key);
}
