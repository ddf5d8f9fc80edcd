// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

// Misbehaving receivers for the tests.

interface IEscrow {
    function collect(address to) external;
}

/// Rejects payments until enabled, and then re-enters `collect` while being paid.
contract Greedy {
    uint256 private left;

    receive() external payable {
        require(left > 0);
        left -= 1;
        if (left > 0) IEscrow(msg.sender).collect(address(this));
    }

    function collect(address escrow) external {
        left = 2;
        IEscrow(escrow).collect(address(this));
    }
}

/// Uses up all gas that it gets.
contract Burner {
    receive() external payable {
        while (true) {}
    }
}

/// Reverts immediately if it gets less gas than it needs.
contract Careful {
    receive() external payable {
        require(gasleft() > 45_000);
    }
}
