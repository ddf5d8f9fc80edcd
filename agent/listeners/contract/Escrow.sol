// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

/// Holds the Ether that backs an asset on an ordering channel.
///
/// Deposits are credited on the channel. A redemption on the channel is paid out here once voters with two thirds of the
/// power have signed it. There is no owner, and no other way to move money or to change the code.
contract Escrow {
    struct Voter {
        address key;
        uint64 power;
    }

    /// Wei per unit of the asset on the channel.
    uint256 public constant UNIT = 1 gwei;
    /// Tag of the channel that credits the deposits. Zero if its signatures do not identify a channel.
    bytes32 public immutable channel;
    /// Domain separators of the signatures.
    bytes32 private immutable RELEASE;
    bytes32 private immutable VOTERS;
    /// Gas limit for a receiver, so that it cannot make the payment expensive for the submitter.
    uint256 private constant RECEIVER_GAS = 50_000;
    /// Upper bound for s, which excludes malleated signatures.
    uint256 private constant HALF_ORDER = 0x7FFFFFFFFFFFFFFFFFFFFFFFFFFFFFFF5D576E7357A4501DDFE92F46681B20A0;

    /// Number of the current voter list.
    uint256 public votersNumber;
    /// Total power of the current voters.
    uint256 public totalPower;
    mapping(address key => uint256) public power;
    Voter[] private list;

    /// Completed redemptions, by number.
    mapping(uint256 number => bool) public isReleased;
    /// Wei that a receiver has refused and can still collect.
    mapping(address receiver => uint256) public owed;

    event Deposited(bytes32 indexed account, uint64 amount);
    event Released(uint256 indexed number, address indexed to, uint256 amount, bool isPaid);
    event VotersChanged(uint256 indexed number);

    error WrongAmount();
    error NoAccount();
    error AlreadyReleased();
    error TooLittleGas();
    error TooLittleMoney();
    error BadSignature();
    error TooFewSignatures();
    error OldNumber();
    error BadVoters();
    error Refused();

    constructor(bytes32 channel_, Voter[] memory voters) {
        channel = channel_;
        RELEASE = purpose("ordain/release", channel_);
        VOTERS = purpose("ordain/voters", channel_);
        replaceVoters(voters);
    }

    /// Credits an account on the channel with the value of this call, which must be a multiple of `UNIT`.
    function deposit(bytes32 account) external payable {
        uint256 amount = msg.value / UNIT;
        require(amount > 0 && amount <= type(uint64).max && amount * UNIT == msg.value, WrongAmount());
        require(account != 0, NoAccount());
        emit Deposited(account, uint64(amount));
    }

    /// Pays a redemption. Anyone with the signatures can call this. Each number is paid only once.
    function release(uint256 number, address to, uint256 amount, bytes[] calldata signatures) external {
        require(!isReleased[number], AlreadyReleased());
        requireSigned(keccak256(abi.encode(RELEASE, block.chainid, address(this), number, to, amount)), signatures);
        isReleased[number] = true;
        uint256 value = amount * UNIT;
        require(address(this).balance >= value, TooLittleMoney());
        // The receiver must get its full gas allowance, or the submitter could force the payment to fail.
        require(gasleft() >= 2 * RECEIVER_GAS, TooLittleGas());
        (bool isPaid, ) = to.call{value: value, gas: RECEIVER_GAS}("");
        if (!isPaid) owed[to] += value;
        emit Released(number, to, amount, isPaid);
    }

    /// Pays out the funds that the caller previously rejected.
    function collect(address to) external {
        uint256 value = owed[msg.sender];
        owed[msg.sender] = 0;
        (bool isPaid, ) = to.call{value: value}("");
        require(isPaid, Refused());
    }

    /// Replaces the voters with a newer list signed by the current voters. Keys must be in ascending order.
    function setVoters(uint256 number, Voter[] calldata voters, bytes[] calldata signatures) external {
        require(number > votersNumber, OldNumber());
        bytes memory packed;
        for (uint256 i = 0; i < voters.length; ++i) {
            packed = abi.encodePacked(packed, voters[i].key, voters[i].power);
        }
        bytes32 digest = keccak256(abi.encode(VOTERS, block.chainid, address(this), number, keccak256(packed)));
        requireSigned(digest, signatures);
        votersNumber = number;
        replaceVoters(voters);
        emit VotersChanged(number);
    }

    /// Returns the current voters.
    function getVoters() external view returns (Voter[] memory) {
        return list;
    }

    function purpose(bytes memory name, bytes32 channel_) private pure returns (bytes32) {
        return keccak256(channel_ == 0 ? name : abi.encodePacked(name, channel_));
    }

    function replaceVoters(Voter[] memory voters) private {
        for (uint256 i = 0; i < list.length; ++i) delete power[list[i].key];
        delete list;
        uint256 total = 0;
        address last = address(0);
        for (uint256 i = 0; i < voters.length; ++i) {
            Voter memory voter = voters[i];
            require(voter.key > last && voter.power > 0, BadVoters());
            last = voter.key;
            total += voter.power;
            power[voter.key] = voter.power;
            list.push(voter);
        }
        require(total > 0, BadVoters());
        totalPower = total;
    }

    /// Signatures must be sorted by signer, so that none counts twice. Signatures of non-voters add no power.
    function requireSigned(bytes32 digest, bytes[] calldata signatures) private view {
        uint256 signed = 0;
        address last = address(0);
        for (uint256 i = 0; i < signatures.length; ++i) {
            address signer = recover(digest, signatures[i]);
            require(signer > last, BadSignature());
            last = signer;
            signed += power[signer];
        }
        require(3 * signed >= 2 * totalPower, TooFewSignatures());
    }

    /// Returns the signer's address for a signature (r, s, v), or 0.
    function recover(bytes32 digest, bytes calldata signature) private pure returns (address) {
        require(signature.length == 65, BadSignature());
        (bytes32 r, bytes32 s) = (bytes32(signature[:32]), bytes32(signature[32:64]));
        require(uint256(s) <= HALF_ORDER, BadSignature());
        return ecrecover(digest, uint8(signature[64]), r, s);
    }
}
