import { expect } from 'chai';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

/** Programs list these in `--allow-env`, so reading one more breaks them. `runtimes.test.ts` tries Deno itself. */
const REQUIRED = ['PASSWORD', 'PASSWORD_FILE', 'TLS_CA', 'TLS_CERT', 'USER'].map(name => `RAFTLINE_${name}`);

describe(
  'the environment variables of a client',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });

    /** The variables that `connect` reads under Deno, if each permission has this state. */
    function variablesRead(state: string): string[] {
      const { env } = process;
      const names = new Set<string>();
      Reflect.set(globalThis, 'Deno', { permissions: { querySync: () => ({ state }) } });
      process.env = new Proxy({}, { get: (_, name) => void names.add(String(name)) });
      try {
        cluster.client();
      } finally {
        process.env = env;
        Reflect.deleteProperty(globalThis, 'Deno');
      }
      return [...names].sort();
    }

    it('only those of the login and of TLS are read without permission', () => {
      expect(variablesRead('prompt')).to.deep.equal(REQUIRED);
      expect(variablesRead('granted')).to.have.members([...REQUIRED, 'DEBUG']);
    });
  }),
);
