/** The tabs of a prefix's page, with their labels. */
export const PREFIX_TABS = {
  value: 'Keys',
  document: 'Document',
  history: 'History',
  compare: 'Compare',
  policy: 'Policy',
} as const;

/** The tabs of a key's page. */
export const KEY_TABS = { value: 'Value', history: 'History' } as const;

export type Tab = keyof typeof PREFIX_TABS | keyof typeof KEY_TABS;

export function tabsOf(isPrefix: boolean): [Tab, string][] {
  return Object.entries(isPrefix ? PREFIX_TABS : KEY_TABS) as [Tab, string][];
}
