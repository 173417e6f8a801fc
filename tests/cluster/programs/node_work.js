// node node_work.js [ROUNDS]: prints "NUMBER SUM" for each round, as gowork does. V8 compiles the loop while it
// runs, and keeps its code under a protection key where the CPU has such.
const crypto = require("crypto");

// (module (func (export "f") (param i32 i32) (result i32) local.get 0 local.get 1 i32.add))
const add = new WebAssembly.Instance(new WebAssembly.Module(Uint8Array.of(
    0, 97, 115, 109, 1, 0, 0, 0, 1, 7, 1, 96, 2, 127, 127, 1, 127, 3, 2, 1, 0, 7, 5, 1, 1, 102, 0, 0,
    10, 9, 1, 7, 0, 32, 0, 32, 1, 106, 11))).exports.f;

let rounds = Number(process.argv[2] ?? Infinity);
let x = 1;
process.on("SIGUSR1", () => { rounds = 0; });

function round(number) {
    if (number >= rounds) return console.log(`end ${number}`);
    const data = Float64Array.from({ length: 50000 }, () => x = add(Math.imul(x, 1103515245), 12345));
    console.log(`${number} ${crypto.createHash("sha256").update(data).digest("hex")}`);
    setTimeout(round, Number(process.env.EVERY_MS ?? 0), number + 1);
}
round(0);
