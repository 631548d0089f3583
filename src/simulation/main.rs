//! The `simulate` program. See the library for what it does.

use std::process::ExitCode;

fn main() -> ExitCode {
    ringmaster_simulation::runner::main()
}

/// Replaces the C library's function, from which the standard library seeds its hash maps. tokio in turn derives from
/// those the order of `select!` branches and of `watch` wake-ups, and has no stable way to seed them.
///
/// # Safety
/// `buffer` must be valid for writing `length` bytes, as for the function that this replaces.
#[allow(unsafe_code, reason = "there is no safe way to define a C symbol")]
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, _flags: u32) -> isize {
    for offset in 0..length {
        // SAFETY: `offset` is within the buffer, and a write needs no initialised memory.
        unsafe { buffer.add(offset).write(ringmaster_simulation::runner::entropy_byte()) };
    }
    length.cast_signed()
}
