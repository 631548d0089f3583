"""follow.py ARCHIVE FOLDER [ROOT]: run the README and the getting-started page as written, from a release archive.

Three network namespaces stand for the three machines, each with a shell of an ordinary user. Their home folders are
mounted in FOLDER. With ROOT, the shells run in that root file system, and FOLDER is a path inside it. Needs root.

Only three things differ from what a reader does: `serve` runs in the background instead of in its own terminal,
passwords come from RINGMASTER_PASSWORD instead of a prompt, and `scp` copies between the home folders.
"""

import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

USER = 1000
DEADLINE = 120
LOG_LINES = 30
# The getting-started page tells the reader to repeat `status` until it prints these.
FAULT_TOLERANT = ("Healthy: every file has 2 copies", "1 more may fail")


def system(command):
    subprocess.run(command.split(), check=True)


def until(what, condition):
    deadline = time.monotonic() + DEADLINE
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.2)
    return result


class Machine:
    def __init__(self, number, root, folder, archive):
        name, address = f"machine{number}", f"10.0.0.{number}"
        system(f"ip netns add {name}")
        system(f"ip link add {name} type veth peer name eth0 netns {name}")
        system(f"ip link set {name} master switch up")
        system(f"ip -n {name} address add {address}/24 dev eth0")
        system(f"ip -n {name} link set eth0 up")
        system(f"ip -n {name} link set lo up")
        self.name = name
        self.home = root / folder.relative_to("/") / address
        self.home.mkdir(parents=True)
        # `doctor` judges free space and sync latency, which must not depend on the host's disk or on other tests.
        # The size is only a limit: a machine uses about 200 MiB.
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=8g,mode=755", "tmpfs", self.home], check=True)
        os.chown(self.home, USER, USER)
        shutil.copy(archive, self.home)
        environment = ["env", "-i", f"HOME={folder / address}", "PATH=/usr/bin:/bin"]
        shell = ["ip", "netns", "exec", name, "chroot", f"--userspec={USER}:{USER}", root, *environment, "bash"]
        self.shell = subprocess.Popen(shell, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.serving = False
        self.run('cd; set -o pipefail; scp() { cp -p ~/../"${1%%:*}/${1#*:}" "$2"; }', quiet=True)

    def attempt(self, command):
        self.shell.stdin.write(f"{{ {command}\n}} </dev/null >~/.output 2>&1; echo $?\n")
        self.shell.stdin.flush()
        return int(self.shell.stdout.readline()), (self.home / ".output").read_text()

    def run(self, command, quiet=False, expected=()):
        if not quiet:
            print(f"{self.name}$ {command}")
        code, output = self.attempt(command)
        if command.startswith("ringmaster status"):
            # The page tells the reader to repeat it while copies are being made.
            deadline = time.monotonic() + DEADLINE
            while (code != 0 or not all(text in output for text in expected)) and time.monotonic() < deadline:
                time.sleep(0.5)
                code, output = self.attempt(command)
        if not quiet:
            print(output, end="")
        assert code == 0, f"`{command}` exited with {code}: {output}"
        assert all(text in output for text in expected), f"`{command}` did not print {expected}: {output}"
        return output

    def serve(self, command):
        """Press Ctrl-C in the terminal of a running `serve`, start `command` there, and return its start message."""
        if self.serving:
            self.run("kill -INT $serve && wait $serve", quiet=True)
        print(f"{self.name}$ {command}")
        # Job control keeps SIGINT enabled for the background process.
        self.run(f"set -m; : >~/.serve; {{ exec {command}\n}} >>~/.serve 2>&1 & serve=$!; set +m", quiet=True)
        self.serving = True

        def started():
            message = (self.home / ".serve").read_text()
            assert self.attempt("kill -0 $serve")[0] == 0, f"`{command}` exited: {message}"
            return "Ctrl-C" in message and message

        message = until("serve has started", started)
        print(message, end="")
        return message


def blocks(page):
    return re.findall(r"```sh\n(.*?)```", page.read_text(), re.DOTALL)


def follow(block, machines):
    """Run a block on machine 1, or on the machine that its last comment `# On machine N` names."""
    machine = machines[0]
    for line in filter(None, block.splitlines()):
        if named := re.match(r"# On machine (\d)", line):
            machine = machines[int(named[1]) - 1]
        elif line.startswith("ringmaster serve"):
            if password := re.search(r"(?m)^Password +(\S+)", machine.serve(line)):
                for each in machines:
                    each.run(f"export RINGMASTER_PASSWORD='{password[1]}'", quiet=True)
        elif line.startswith("ringmaster status") and all(each.serving for each in machines):
            machine.run(line, expected=FAULT_TOLERANT)
        elif not line.startswith("#"):
            machine.run(line)


def follow_pages(archive, machines):
    first, _, third = machines

    # The pages are read from the archive too. The README's other blocks need the source.
    unpacked = first.home.parent / "unpacked"
    shutil.unpack_archive(archive, unpacked)
    (docs,) = unpacked.glob("*/share/doc/ringmaster")
    install, run = (block for block in blocks(docs / "README.md") if "scripts/" not in block)
    for machine in machines:
        follow(install, [machine])
    follow(run, machines)
    # The getting-started page begins with an empty machine too.
    first.run("kill $serve && wait $serve && rm -r ~/drive ~/.config/ringmaster", quiet=True)
    first.serving = False
    for block in blocks(docs / "docs/use/getting-started.md"):
        follow(block, machines)

    # The page ends by promising that the file stored on one machine survives the loss of that machine.
    # Without `wait`, the shell's "Killed" notice could appear in the output of a later command.
    first.run("kill -9 $serve && ! wait $serve")
    stored = (first.home / "notes/hello.txt").read_text()
    assert stored and third.run("ringmaster cat /notes/hello.txt") == stored
    assert first.run("ringmaster cat /notes/hello.txt") == stored
    third.run("echo more > more.txt && ringmaster put more.txt /notes/more.txt")


def main(archive, folder, root):
    system("mount -t tmpfs tmpfs /run")
    system("ip link add switch up type bridge")
    if root != Path("/"):
        for name in ("dev", "proc"):
            subprocess.run(["mount", "--rbind", f"/{name}", root / name], check=True)
    machines = [Machine(number, root, folder, archive) for number in (1, 2, 3)]
    try:
        follow_pages(archive, machines)
    except Exception:
        for machine in machines:
            if machine.serving:
                log = (machine.home / ".serve").read_text().splitlines()
                print(f"--- serve on {machine.name}", *log[-LOG_LINES:], sep="\n")
        raise


if __name__ == "__main__":
    if os.getpid() != 1:
        # Every process, mount and network interface of the test ends with these namespaces.
        namespaces = ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        os.execvp("unshare", ["unshare", *namespaces, sys.executable, "-u", *sys.argv])
    main(Path(sys.argv[1]), Path(sys.argv[2]), Path(sys.argv[3] if len(sys.argv) > 3 else "/"))
