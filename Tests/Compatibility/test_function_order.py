"""The linker places the functions of frequent requests next to each other (Scripts/order-functions)."""
import os
import subprocess

from support.servers import ROOT, SERVER

PAGE_BYTE_COUNT = 4096


def test_listed_functions_of_the_node_share_pages():
    with open(os.path.join(ROOT, "Sources", "Programs", "martlet", "function-order.txt"), encoding="utf-8") as file:
        listed = [line.strip() for line in file if line.startswith("$s4Node")]
    symbols = (line.split(maxsplit=2) for line in subprocess.check_output(["nm", "--defined-only", SERVER], text=True).splitlines())
    addresses = {name: int(address, 16) for address, _, name in symbols}
    found = [addresses[name] for name in listed if name in addresses]
    assert len(found) > len(listed) / 2, "the list is outdated: run Scripts/order-functions"
    # Without the list, the order is that of the source files, and only a quarter of the neighbors are close.
    neighbors = list(zip(found, found[1:]))
    assert sum(0 <= later - earlier < PAGE_BYTE_COUNT for earlier, later in neighbors) > 0.8 * len(neighbors)
