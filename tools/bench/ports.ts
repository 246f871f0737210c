import { anyPort, areFree } from '../../lab/cluster/ports.ts';

/** Finds consecutive ports that are free. */
export async function freePorts(count: number): Promise<number[]> {
  for (;;) {
    const first = anyPort();
    const ports = Array.from({ length: count }, (_, at) => first + at);
    if (await areFree(ports)) return ports;
  }
}
