import { connect } from 'node:net';
import { Simulation } from '../../../sim/system/simulation.ts';
import { freePort } from '../../../tools/shared/free-ports.ts';
import { advance, simulated } from '../../shared/simulated.ts';

const startTimer = () => setTimeout(() => {}, 1);
const startSignal = () => AbortSignal.timeout(1);
const startSocket = (port: number) => connect(port, '127.0.0.1').destroy();

describe('a file', () => {
  let reservedPort: number;
  before(async () => {
    reservedPort = await freePort();
  });

  describe(
    'a simulated suite',
    simulated(() => {
      it('uses real timers and sockets', async () => {
        startTimer();
        startSignal();
        startSocket(reservedPort);
        await advance(1_000);
      });
    }),
  );

  describe('another suite', () => {
    it('leaves its simulation running', () => new Simulation(1).start());
  });
});
