import { arePortsFree, randomFirstPort } from '../../lab/cluster/ports.ts';

/** Finds consecutive ports that are free. */
export async function freePorts(count: number): Promise<number[]> {
  for (;;) {
    const first = randomFirstPort();
    const ports = Array.from({ length: count }, (_, index) => first + index);
    if (await arePortsFree(ports)) return ports;
  }
}
