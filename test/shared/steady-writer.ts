// An application that writes continuously, so that a test can detect any interruption. Argument: the addresses.
import { connect } from '../../client/client.ts';

const client = connect(process.argv[2] ?? '', { session: false, timeout: 60_000 });
for (let count = 1; ; count += 1) {
  try {
    await client.set('/count', String(count));
    process.stdout.write(`${count}\n`);
  } catch (error) {
    process.stdout.write(`refused: ${(error as Error).message}\n`);
    process.exit(1);
  }
}
