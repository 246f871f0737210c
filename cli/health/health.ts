/** The parts of the output of `raftline status`. The console's page imports this file, so it imports nothing. */
export interface Health {
  readonly state: 'healthy' | 'degraded' | 'unavailable';
  readonly heading: string;
  readonly columns: readonly string[];
  readonly rows: readonly { readonly cells: readonly string[]; readonly isReachable: boolean }[];
  readonly findings: readonly string[];
}
